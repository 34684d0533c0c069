FROM official/base
ADD root.tar /
COPY entrypoint /usr/local/bin/
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=/var/lib/postgresql/data LANG=C.UTF-8
RUN echo postgres:x:999:999::/var/lib/postgresql:/bin/sh >>/etc/passwd && echo postgres:x:999: >>/etc/group \
 && install -d -o postgres -g postgres -m 1777 $PGDATA /run/postgresql && mkdir /docker-entrypoint-initdb.d
VOLUME /var/lib/postgresql/data
EXPOSE 5432
STOPSIGNAL SIGINT
ENTRYPOINT ["entrypoint"]
CMD ["postgres"]
