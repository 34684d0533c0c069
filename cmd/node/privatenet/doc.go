// Package privatenet gives machines a private network: a firewall table that admits only them to instances, and
// WireGuard if they have public addresses. It writes files for nft, wg-quick and systemd, and runs those programs.
package privatenet
