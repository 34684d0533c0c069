package harness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// Instance is what the process driver records of an instance.
type Instance struct {
	ID  string `json:"id"`
	PID int    `json:"pid"`
}

// Instances reads the records in a node's data directory.
func Instances(dataDir string) []Instance {
	files, _ := filepath.Glob(filepath.Join(dataDir, "instances", "*", "state.json"))

	var list []Instance
	for _, file := range files {
		var i Instance
		if text, err := os.ReadFile(file); err == nil && json.Unmarshal(text, &i) == nil {
			list = append(list, i)
		}
	}
	return list
}

// Running reports whether the PID still is this instance, which its environment shows. It needs Linux.
func (i Instance) Running() bool {
	env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", i.PID))
	return err == nil && bytes.Contains(env, []byte("PACELINE_INSTANCE="+i.ID+"\x00"))
}

// KillInstances kills what a node has left running, and removes the files that it kept outside its data directory.
// On other systems than Linux, instances end with their node.
func KillInstances(dataDir string) {
	for _, i := range Instances(dataDir) {
		if !i.Running() {
			continue
		}

		if p, err := os.FindProcess(i.PID); err == nil {
			_ = p.Kill()
			_ = p.Release()
		}
	}

	for _, name := range []string{"secrets", "tmp.alias"} {
		links, _ := filepath.Glob(filepath.Join(dataDir, "instances", "*", name))
		for _, link := range links {
			if dir, err := os.Readlink(link); err == nil {
				_ = os.RemoveAll(dir)
			}
		}
	}
}
