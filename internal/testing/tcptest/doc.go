// Package tcptest lets tests on Linux see when TCP acknowledges bytes, without measuring time.
package tcptest
