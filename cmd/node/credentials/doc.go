// Package credentials holds the secrets of one node and the rules for using
// them: which cluster key applies at a start, how an invitation becomes a key,
// the certificate that clients see, the token for local programs, and which
// clients need neither a token nor TLS.
//
// A key is on disk before the node uses it, and only its user can read it.
package credentials
