// Package poolapi serves node pools and their machines.
package poolapi
