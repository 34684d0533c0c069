//go:build !unix

package volumes

import "io/fs"

func diskSpace(info fs.FileInfo) int64 { return info.Size() }
