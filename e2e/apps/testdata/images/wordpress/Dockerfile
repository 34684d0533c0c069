FROM official/base
ADD root.tar /
COPY entrypoint /usr/local/bin/
COPY php-fpm.conf /etc/php/8.2/fpm/
# Debian links parts of WordPress to other packages, some of which are not here.
RUN find -L /usr/share/wordpress -type l -delete \
 && cp -rL /usr/share/wordpress /usr/src/ && rm -f /usr/src/wordpress/wp-config.php \
 && mkdir -p /etc/php/8.2/fpm/conf.d \
 && printf 'extension=%s\n' mysqlnd mysqli ctype >/etc/php/8.2/fpm/conf.d/extensions.ini \
 && install -d -o www-data -g www-data -m 1777 /var/www/html
COPY wp-config.php /usr/src/wordpress/
VOLUME /var/www/html
WORKDIR /var/www/html
EXPOSE 9000
STOPSIGNAL SIGQUIT
ENTRYPOINT ["entrypoint"]
CMD ["php-fpm8.2"]
