//go:build !unix

package fileowner

import "io/fs"

// Of reports that the owner is unknown: this system has no numeric users.
func Of(fs.FileInfo) (uid, gid int, known bool) { return 0, 0, false }
