package api

import "context"

// admitAtLevel admits a request, and holds it until the node has the feature level that its handlers rely on.
// A new cluster reaches that level a moment after its first election, so waiting serves clients better than refusing.
func admitAtLevel(c *Call) error {
	cluster := c.s.cfg.Cluster
	mustWait := c.Route.Access != Public && !c.Route.Early && !cluster.HasLevel() // before Admit reads the state
	if err := c.Admit(); err != nil || !mustWait {
		return err
	}

	ctx, cancel := context.WithTimeout(c.Ctx, c.s.cfg.WriteTimeout)
	defer cancel()
	defer context.AfterFunc(c.s.open, cancel)()
	c.Waited = true
	if err := cluster.AwaitLevel(ctx); err != nil {
		return err
	}

	c.LastRead = nil
	c.Index, c.Stale = 0, 0
	c.Complete = cluster.Confirmed()
	return c.Admit() // in the newer state, the token may be revoked, or the cluster secured
}
