// Package config is the configuration of one node: its flags, their environment
// variables and file keys, their defaults, and what follows from them, such as
// the addresses of the listeners.
//
// The flag set that [Config.Flags] fills is the only schema. [Resolve] applies
// the environment and the file to it, and [Config.Normalise] reports all invalid
// values at once, before the node opens a port or a file.
package config
