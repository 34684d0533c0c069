// Package htpasswd reads the logins of basic authentication: lines of USER:PASSWORD, where the password is plain text
// or a bcrypt hash, as `htpasswd -B` writes it. Errors name lines and never quote them.
package htpasswd
