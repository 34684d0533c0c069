package keyspaceapi

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

func salvageStores(ctx context.Context, c *api.Call, keys Keys) error {
	acceptLoss := c.Query.Flag("acceptLoss")
	report, err := keys.Salvage(ctx, acceptLoss)
	if err != nil {
		return err
	}

	out := client.Salvage{Accepted: acceptLoss && len(report.Losses) > 0, Stores: []client.DamagedStore{}, Losses: []client.SalvageLoss{}, Silent: report.Silent}
	for _, s := range report.Stores {
		out.Stores = append(out.Stores, client.DamagedStore{Node: s.Node, Advice: s.Advice, HasLoss: s.HasLoss})
	}
	for _, k := range report.Losses {
		out.Losses = append(out.Losses, client.SalvageLoss{Keyspace: k.Keyspace, LostShards: k.Lost, MissingChanges: k.Missing, ShardsInDoubt: k.InDoubt})
	}
	return c.JSON(http.StatusOK, out)
}
