package resp

import (
	"context"

	"github.com/tidwall/redcon"
)

// Transactions are not supported, and are refused at EXEC. Refusing MULTI would not do: clients send the whole
// block at once, so its commands would run. Nor can the commands be refused until EXEC, because a client
// that stops at the first error would leave its connection inside the transaction.

// transactionCommands are the commands that still run after MULTI.
var transactionCommands = map[string]bool{"multi": true, "exec": true, "discard": true, "quit": true, "reset": true}

func beginTransaction(c *client, _ context.Context, _ [][]byte) {
	if c.inTransaction {
		c.fail("ERR MULTI calls can not be nested")
		return
	}

	c.inTransaction = true
	c.out = redcon.AppendOK(c.out)
}

func abortTransaction(c *client, _ context.Context, _ [][]byte) {
	if !c.inTransaction {
		c.fail("ERR EXEC without MULTI")
		return
	}

	c.inTransaction = false
	c.fail("EXECABORT transactions are not supported, and no command of this one was executed; use EVAL, or a pipeline without MULTI")
}

func discardTransaction(c *client, _ context.Context, _ [][]byte) {
	if !c.inTransaction {
		c.fail("ERR DISCARD without MULTI")
		return
	}

	c.inTransaction = false
	c.out = redcon.AppendOK(c.out)
}
