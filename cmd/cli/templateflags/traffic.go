package templateflags

import (
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// trafficFields adds the flags of a template's traffic check and catch-up check. Files can set their other fields.
func trafficFields(cmd *cobra.Command, f *spec.Fields) {
	f.Text(cmd, "traffic-check", "trafficCheck.type", "type of a check that decides only whether an instance gets traffic: http, tcp, grpc, exec, ttl or none")
	checkTargetFields(cmd, f, "traffic-check", "trafficCheck", "traffic check")

	f.Text(cmd, "catch-up-check", "catchUpCheck.type", "type of a check that a member of a set must pass before another one stops: http, tcp, grpc, exec or none")
	checkTargetFields(cmd, f, "catch-up-check", "catchUpCheck", "catch-up check")
}

// checkTargetFields adds the flags that say what a check asks. Their names begin with flag, which sets the type.
func checkTargetFields(cmd *cobra.Command, f *spec.Fields, flag, field, title string) {
	f.Text(cmd, flag+"-http", field+".path", "path for an HTTP "+title+"; implies --"+flag+" http")
	f.AlsoSet(flag+"-http", field+".type", func(*cobra.Command) (any, error) { return fsm.CheckHTTP, nil })

	f.List(cmd, flag+"-command", field+".command", "command for an exec "+title+"; repeat the flag for each argument; implies --"+flag+" exec")
	f.AlsoSet(flag+"-command", field+".type", func(*cobra.Command) (any, error) { return fsm.CheckExec, nil })

	f.Integer(cmd, flag+"-port", field+".port", "port for the "+title+"; for a container, the port inside it (default: the instance's port)")
}
