CREATE DATABASE IF NOT EXISTS wordpress;
GRANT ALL ON wordpress.* TO wordpress@'10.0.0.%' IDENTIFIED BY '${secret:db}';
