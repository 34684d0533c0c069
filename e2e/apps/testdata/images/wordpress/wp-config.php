<?php
define('DB_HOST', getenv('WORDPRESS_DB_HOST'));
define('DB_NAME', getenv('WORDPRESS_DB_NAME'));
define('DB_USER', getenv('WORDPRESS_DB_USER'));
define('DB_PASSWORD', rtrim(file_get_contents(getenv('WORDPRESS_DB_PASSWORD_FILE')), "\r\n"));
$table_prefix = 'wp_';

// A test must not call wordpress.org.
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);

require_once __DIR__ . '/wp-settings.php';
