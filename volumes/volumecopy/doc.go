// Package volumecopy copies a directory tree to another machine while a program writes to it.
//
// A [Receiver] pulls from a [Sender] in passes. Each pass transfers only the blocks that differ, so an interrupted
// copy resumes where it was. A final pass over a tree that nothing writes to makes the copy exact and durable, or fails.
// Neither end follows a symbolic link, and neither trusts the other's messages.
//
// For backups, [Save] writes such trees as one compressed stream, as of one moment. [Check] reads a stream,
// and [Extract] recreates its trees.
package volumecopy
