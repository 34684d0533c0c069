FROM official/base
ADD root.tar /
COPY entrypoint /usr/local/bin/
ENV PATH=/usr/lib/rabbitmq/bin:$PATH HOME=/var/lib/rabbitmq LANG=C.UTF-8 RABBITMQ_LOGS=-
RUN echo rabbitmq:x:999:999::/var/lib/rabbitmq:/bin/sh >>/etc/passwd && echo rabbitmq:x:999: >>/etc/group \
 && install -d -o rabbitmq -g rabbitmq -m 1777 /var/lib/rabbitmq /var/log/rabbitmq /etc/rabbitmq
VOLUME /var/lib/rabbitmq
EXPOSE 4369 5671 5672 15691 15692 25672
ENTRYPOINT ["entrypoint"]
CMD ["rabbitmq-server"]
