FROM scratch
ADD root.tar /
COPY as /usr/local/bin/
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
RUN ln -s mawk /usr/bin/awk && chmod 1777 /tmp && rm -r /var/run && ln -s /run /var/run \
 && printf '%s\n' root:x:0:0::/root:/bin/sh www-data:x:33:33::/var/www:/bin/false nobody:x:65534:65534::/:/bin/false >/etc/passwd \
 && printf '%s\n' root:x:0: www-data:x:33: nogroup:x:65534: >/etc/group
