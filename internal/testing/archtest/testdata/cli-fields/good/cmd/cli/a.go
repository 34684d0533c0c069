package cli

import "fmt"

func show() {
	output.Printf(out, "reason %s\n", reason)
	fmt.Fprintln(out, table)
}
