//go:build !unix

package volume

import "io/fs"

func diskSpace(info fs.FileInfo) int64 { return info.Size() }
