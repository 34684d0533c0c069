// Package simnet is a network in memory, with delays, losses and cuts, that works in virtual time.
package simnet
