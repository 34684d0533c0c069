package client

import (
	"context"
	"encoding/json"
	"net/http"
)

// ExportedKey is a key of an export, with its value.
type ExportedKey struct {
	KeyValue
	// BinaryKey is the key if it is not text. Key is empty then.
	BinaryKey []byte `json:"keyBase64,omitempty"`
}

// ExportPage is a line of the response to an export. The last line has done or a problem.
type ExportPage struct {
	// Items are keys of one shard.
	Items []ExportedKey `json:"items,omitempty"`
	// Done is true if all keys were sent.
	Done    bool     `json:"done,omitempty"`
	Problem *Problem `json:"problem,omitempty"`
}

// ExportKeys passes all keys with a prefix to take, shard by shard, each shard as it was at one moment.
func (c *Client) ExportKeys(ctx context.Context, keyspace, prefix string, take func(ExportedKey) error) error {
	resp, err := c.send(ctx, newRequest(http.MethodGet, path("keyspaces", keyspace, "export"), []Option{WithFilter("prefix", prefix)}))
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()

	lines := json.NewDecoder(resp.Body)
	for {
		var page ExportPage
		if err := lines.Decode(&page); err != nil {
			return unreachable(ctx, resp.Request.URL.Host, err)
		}

		for _, item := range page.Items {
			if err := take(item); err != nil {
				return err
			}
		}
		if page.Problem != nil {
			return page.Problem
		}
		if page.Done {
			return nil
		}
	}
}
