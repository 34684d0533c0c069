# The base of the test's own applications: a web server for scripts, and the clients of the other images.
FROM official/base
ADD root.tar /
ENV PATH=/usr/lib/postgresql/15/bin:$PATH
