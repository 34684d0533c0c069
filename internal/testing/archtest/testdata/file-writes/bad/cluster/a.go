package cluster

import sys "os"

func f(path string, root *sys.Root) {
	sys.WriteFile(path, nil, 0o600)
	sys.Create(path)
	sys.CreateTemp("", path)
	sys.OpenFile(path, sys.O_WRONLY|sys.O_TRUNC, 0)
	sys.Link(path+".tmp", path)
	root.OpenFile(path, sys.O_CREATE, 0o600)
	root.Rename(path+".tmp", path)
}
