// Package nshost makes machines out of Linux namespaces, with a Docker engine or a systemd of their own. It never uses the real
// machine's. It is a package of its own so that suites without such hosts do not need x/sys.
package nshost
