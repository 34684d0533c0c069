// Package redis tests the nodes' port for clients of Redis with real clients.
//
// The Python, JavaScript, PHP and Ruby libraries are Debian 12's packages, which "sudo ./install.sh" installs.
// A use whose package is missing is skipped. "go test -run TestUses -v" runs the uses that docs/reference/redis.md lists.
package redis
