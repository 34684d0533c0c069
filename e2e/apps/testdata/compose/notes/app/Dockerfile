FROM official/tools
COPY cgi-bin /srv/cgi-bin
ARG VERSION
ENV VERSION=$VERSION
USER 1000
EXPOSE 8000
STOPSIGNAL SIGKILL
CMD ["busybox", "httpd", "-f", "-p", "8000", "-h", "/srv"]
