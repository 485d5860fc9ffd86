// Release 561143c6 added no route, so it runs the script of ee226efd. Do not adapt it to later releases.
await import('../1.7.0/dashboard.js');
