package demo

import "os/exec"

func startCluster() error { return exec.Command("paceline", "dev").Start() }
