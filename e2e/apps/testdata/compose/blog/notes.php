<?php
// Each note is a post and an upload. The first request installs WordPress.
define('WP_INSTALLING', true);
function wp_mail(): bool { return true; }
require __DIR__ . '/wp-load.php';

if (!is_blog_installed()) {
    require ABSPATH . 'wp-admin/includes/upgrade.php';
    wp_install('Notes', 'admin', 'admin@example.com', false);
    update_option('uploads_use_yearmonth_folders', 0);
}

$id = $_SERVER['QUERY_STRING'];
switch (basename($_SERVER['DOCUMENT_URI'])) {
case 'version':
    echo getenv('VERSION'), "\n";
    break;
case 'add':
    $isSaved = wp_insert_post(['post_title' => $id, 'post_status' => 'private']) && !wp_upload_bits("$id.txt", null, $id)['error'];
    echo $isSaved ? "added\n" : "failed\n";
    break;
case 'list':
    foreach (get_posts(['post_status' => 'private', 'numberposts' => -1]) as $post) {
        echo "mariadb $post->post_title\n";
    }
    foreach (glob(WP_CONTENT_DIR . '/uploads/*.txt') as $file) {
        echo 'uploads ', file_get_contents($file), "\n";
    }
    echo "end\n";
}
