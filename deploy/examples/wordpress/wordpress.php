<?php
define('DB_HOST', '10.0.0.101');
define('DB_NAME', 'wordpress');
define('DB_USER', 'wordpress');
define('DB_PASSWORD', trim(file_get_contents('/etc/wordpress/db-password')));
define('WP_HOME', 'https://10.0.0.100');
define('WP_SITEURL', WP_HOME);
define('WP_CONTENT_DIR', '/var/lib/wordpress/wp-content');
define('AUTOMATIC_UPDATER_DISABLED', true);
define('DISALLOW_FILE_MODS', true);  // a plugin would be installed on one host only
$_SERVER['HTTPS'] = 'on';            // also behind nginx
