// Package nshost makes machines out of Linux namespaces, each with a Docker engine of its own. It never uses the real
// machine's engine. It is a package of its own so that suites without such hosts do not need x/sys.
package nshost
