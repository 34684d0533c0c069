package node

import (
	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/volumes/volumebackup"
)

// newVolumeFiles makes what carries the files of volumes to and from backups.
func (n *Node) newVolumeFiles() error {
	n.volumeFiles = volumebackup.New(volumebackup.Config{Node: n.cfg.Name, Cluster: n.cluster, Volumes: n.volumes})
	return nil
}

// newBackups makes what saves and restores backups, if the node has a data directory.
func (n *Node) newBackups() error {
	if n.store == nil || n.artifacts == nil {
		return nil
	}

	n.backups = backup.New(backup.Config{
		Node: n.cfg.Name, Cluster: n.cluster, Store: n.store, Artifacts: n.artifacts, Consoles: n.remote.consoles,
		Volumes: n.remote.volumes, Files: n.volumeFiles, SpoolDir: n.cfg.DataDir, Free: n.freeBytes, Log: n.log,
	})
	return nil
}
