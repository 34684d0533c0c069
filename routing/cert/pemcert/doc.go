// Package pemcert reads a TLS certificate chain and its private key from PEM text, as users supply it.
//
// It accepts what editors, shells and CAs make of such files: any line endings and indentation, byte order marks,
// UTF-16, text between the blocks, files joined without a newline, and the key before or after the chain. Unlike
// [encoding/pem], it reports a damaged block instead of skipping it, because a chain that has silently lost an
// intermediate certificate works for only some clients.
//
// It does not verify the chain against any roots, so certificates of private CAs are accepted. No error quotes the input.
package pemcert
