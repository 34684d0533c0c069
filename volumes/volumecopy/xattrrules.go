package volumecopy

import (
	"fmt"
	"strings"
)

// maxXattrBytes limits the extended attributes of one file.
const maxXattrBytes = 128 << 10

// xattr is an extended attribute.
type xattr struct {
	Name  []byte `json:"n"`
	Value []byte `json:"v,omitempty"`
}

func isKeptXattr(name string) bool {
	return strings.HasPrefix(name, "user.") || name == "system.posix_acl_access" || name == "system.posix_acl_default"
}

func xattrsSize(list []xattr) (size int) {
	for _, x := range list {
		size += 16 + len(x.Name) + len(x.Value)
	}
	return size
}

func checkXattrs(path string, list []xattr) error {
	for _, x := range list {
		if !isKeptXattr(string(x.Name)) {
			return errRefused(path, fmt.Sprintf("has the attribute %.32q, which is not copied", x.Name), "remove it: setfattr -x")
		}
	}
	if xattrsSize(list) > maxXattrBytes {
		return errRefused(path, fmt.Sprintf("has more than %d KiB of extended attributes", maxXattrBytes>>10), "remove some: setfattr -x")
	}
	return nil
}
