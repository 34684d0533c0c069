FROM official/base
ADD root.tar /
COPY entrypoint /usr/local/bin/
RUN echo mysql:x:999:999::/var/lib/mysql:/bin/sh >>/etc/passwd && echo mysql:x:999: >>/etc/group \
 && install -d -o mysql -g mysql -m 1777 /var/lib/mysql /run/mysqld
VOLUME /var/lib/mysql
EXPOSE 3306
ENTRYPOINT ["entrypoint"]
CMD ["mariadbd"]
