# Prepares a host for docs/guide/existing-server.md: shop-1 gets a site with a database, and the others get only a source
# of packages.

for package in /opt/debian/*.deb; do
  dpkg-deb --field "$package"
  printf 'Filename: ./%s\nSize: %s\n' "${package##*/}" "$(stat --format %s "$package")"
  printf 'SHA256: %s\n\n' "$(sha256sum <"$package" | cut -d' ' -f1)"
done >/opt/debian/Packages
echo 'deb [trusted=yes] file:/opt/debian ./' >/etc/apt/sources.list
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/test
echo 127.0.0.1 localhost >/etc/hosts
apt-get update
systemctl mask redis-server
apt-get install --yes curl
[ "$(cat /etc/hostname)" = shop-1 ] || exit 0

apt-get install --yes mariadb-server php-fpm php-mysql nginx certbot
mariadb -e "CREATE DATABASE shop; CREATE TABLE shop.visits (id SERIAL); GRANT ALL ON shop.* TO shop@localhost IDENTIFIED BY 'shop'"
install --directory --owner www-data /var/www/shop
cat >/var/www/shop/index.php <<'END'
<?php
$database = new mysqli('localhost', 'shop', 'shop', 'shop');
$database->query('INSERT INTO visits VALUES ()');
echo 'visit ', $database->query('SELECT * FROM visits')->num_rows, ' on ', gethostname(), "\n";
END
live=/etc/letsencrypt/live/shop
mkdir --parents $live
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop -keyout $live/privkey.pem -out $live/fullchain.pem
cat >/etc/nginx/sites-available/default <<END
server {
    listen 80;
    listen 443 ssl;
    ssl_certificate $live/fullchain.pem;
    ssl_certificate_key $live/privkey.pem;
    root /var/www/shop;
    index index.php;
    location ~ \.php$ {
        include snippets/fastcgi-php.conf;
        fastcgi_pass unix:/run/php/php8.2-fpm.sock;
    }
}
END
systemctl restart nginx php8.2-fpm
curl --silent --fail http://localhost/
