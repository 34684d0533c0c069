package cli

import "fmt"

func show() {
	fmt.Fprintf(out, "reason %s\n", reason)
	fmt.Fprintln(out, "reason", reason)
}
