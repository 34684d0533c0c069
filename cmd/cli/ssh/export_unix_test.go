//go:build unix

package ssh

var IfPrivate = ifPrivate
