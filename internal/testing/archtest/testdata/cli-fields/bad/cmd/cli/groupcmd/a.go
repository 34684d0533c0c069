package groupcmd

import "fmt"

func show() {
	fmt.Fprintf(out, "reason %s\n", reason)
}
