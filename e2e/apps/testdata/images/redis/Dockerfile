FROM official/base
ADD root.tar /
COPY entrypoint /usr/local/bin/
RUN echo redis:x:999:999::/data:/bin/sh >>/etc/passwd && echo redis:x:999: >>/etc/group && install -d -o redis -g redis /data
VOLUME /data
WORKDIR /data
EXPOSE 6379
ENTRYPOINT ["entrypoint"]
CMD ["redis-server"]
