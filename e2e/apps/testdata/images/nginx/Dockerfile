FROM official/base
ADD root.tar /
COPY nginx.conf /etc/nginx/
RUN echo nginx:x:101:101::/:/bin/sh >>/etc/passwd && echo nginx:x:101: >>/etc/group && rm -rf /var/www/html
EXPOSE 80
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]
