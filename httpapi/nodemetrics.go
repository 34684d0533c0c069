package httpapi

import "net/http"

// getNodeMetrics serves clients that cannot ask a node themselves, as with a token that only this node accepts.
func getNodeMetrics(c *call) error {
	_, n, err := stateWith(c, c.node)
	if err != nil {
		return err
	}
	if c.s.cfg.NodeMetrics == nil {
		return unavailable("does not fetch the metrics of other nodes")
	}

	text, err := c.s.cfg.NodeMetrics(c.ctx, n.Name)
	if err != nil {
		return err
	}
	c.send(http.StatusOK, typeText, text)
	return nil
}
