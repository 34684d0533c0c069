FROM official/tools
COPY answer /srv/cgi-bin/
USER 1000
STOPSIGNAL SIGKILL
CMD ["busybox", "httpd", "-f", "-p", "8000", "-h", "/srv"]
