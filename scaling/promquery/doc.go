// Package promquery asks a Prometheus server for one number. Its errors are short sentences
// without the server's address or credentials, because they end up in decisions.
package promquery
