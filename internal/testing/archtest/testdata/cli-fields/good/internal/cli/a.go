package cli

import "fmt"

func show() {
	printf(out, "reason %s\n", reason)
	fmt.Fprintln(out, table)
}
