package cli_test

import (
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/fsm"
)

// machines acts as the leader does for a pool:
//
//	machines secure             gives the cluster a key
//	machines grow POOL REASON   requests two machines, $M1 and $M2
//	machines join ID            registers its node
//	machines fail ID ERROR      records the provider's error
//	machines platform NODE OS/ARCH  registers a node that runs uploaded programs
func machines(ts *testscript.TestScript, _ bool, args []string) {
	c := clusterOf(ts)
	switch args[0] {
	case "secure":
		c.Secure()
	case "grow":
		ids := c.RequestMachines(args[1], 2, args[2])
		ts.Setenv("M1", ids[0])
		ts.Setenv("M2", ids[1])
	case "join":
		c.Node(fsm.Node{Name: args[1], Zone: "a", Resources: fsm.Resources{CPU: 4, MemoryMiB: 8192}})
	case "platform":
		c.Node(fsm.Node{Name: args[1], ArtifactPlatform: args[2]})
	case "fail":
		c.FailMachine(args[1], args[2]+"\x1b[2J")
	default:
		ts.Fatalf("unknown step %q", args[0])
	}
}
