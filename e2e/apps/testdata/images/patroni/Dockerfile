# What the first two lines of examples/patroni/db/Dockerfile install.
FROM official/base
ADD root.tar /
RUN echo postgres:x:999:999::/var/lib/postgresql:/bin/sh >>/etc/passwd && echo postgres:x:999: >>/etc/group
# The archive lacks LLVM. Without this module, PostgreSQL does not try to use it.
RUN rm /usr/lib/postgresql/15/lib/llvmjit.so
