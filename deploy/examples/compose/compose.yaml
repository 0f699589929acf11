# WordPress with MariaDB and Redis. Nothing here is specific to Holdfast: `docker compose up` runs it, too.
name: blog

services:
  wordpress:
    image: wordpress:6
    restart: always
    ports:
      - "80:80"
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: ${DB_PASSWORD:?set DB_PASSWORD in .env}
      WORDPRESS_CONFIG_EXTRA: define('WP_REDIS_HOST', 'redis');
    volumes:
      - site:/var/www/html
      - ./uploads.ini:/usr/local/etc/php/conf.d/uploads.ini:ro
    depends_on:
      db:
        condition: service_healthy
      redis:
        condition: service_started

  db:
    image: mariadb:11
    restart: always
    environment:
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: ${DB_PASSWORD}
      MARIADB_RANDOM_ROOT_PASSWORD: "yes"
    volumes:
      - db:/var/lib/mysql
    healthcheck:
      test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
      interval: 10s
      start_period: 1m

  # A cache, for a plugin such as Redis Object Cache. It starts empty after a failover.
  redis:
    image: redis:7
    restart: always
    command: [redis-server, --save, ""]

volumes:
  site:
  db:
