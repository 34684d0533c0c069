# WordPress with PHP-FPM behind nginx: a shared volume, mounted files, a secret, and ports that only images declare.
services:
  web:
    image: official/nginx
    restart: unless-stopped
    ports:
      - "8081:80"
    volumes:
      - html:/var/www/html:ro
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
    depends_on:
      - wordpress

  wordpress:
    image: official/wordpress
    restart: unless-stopped
    environment:
      VERSION: ${VERSION}
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: blog
      WORDPRESS_DB_USER: blog
      WORDPRESS_DB_PASSWORD_FILE: /run/secrets/db_password
    secrets:
      - db_password
    volumes:
      - html:/var/www/html
      - ./notes.php:/var/www/html/notes.php:ro
    depends_on:
      db:
        condition: service_healthy

  db:
    image: official/mariadb
    restart: unless-stopped
    command: --innodb-log-file-size=8M
    environment:
      MARIADB_DATABASE: blog
      MARIADB_USER: blog
      MARIADB_PASSWORD_FILE: /run/secrets/db_password
    secrets:
      - db_password
    volumes:
      - db_data:/var/lib/mysql
    healthcheck:
      test: mariadb -h 127.0.0.1 -u blog -p"$$(cat /run/secrets/db_password)" -e 'SELECT 1'
      interval: 5s
      start_period: 3m

volumes:
  html:
  db_data:

secrets:
  db_password:
    file: ./db_password.txt
