// Release ee226efd added no route and no field, so it runs the script of 2bf3beae. Do not adapt it to later releases.
await import('../1.6.0/dashboard.js');
