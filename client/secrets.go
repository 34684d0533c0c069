package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// PutSecret gives a secret a value.
func (c *Client) PutSecret(ctx context.Context, name string, value []byte, opts ...Option) (*fsm.Secret, error) {
	opts = append(opts, WithHeader("Content-Type", "application/octet-stream"))
	answer, err := c.Raw(ctx, http.MethodPut, path("secrets", name), value, opts...)
	if err != nil {
		return nil, err
	}
	var s fsm.Secret
	return &s, json.Unmarshal(answer.Body, &s)
}

// ListSecrets lists a page of the secrets, without their values.
func (c *Client) ListSecrets(ctx context.Context, opts ...Option) (*List[fsm.Secret], error) {
	return c.get[List[fsm.Secret]](ctx, path("secrets"), opts)
}

// DeleteSecret removes a secret that no template, service or notifier uses.
func (c *Client) DeleteSecret(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("secrets", name), nil, opts)
}

// RecoveryKey decrypts the secrets in a snapshot that is restored to another cluster.
type RecoveryKey struct {
	// Key is the recovery key. It cannot be retrieved again.
	Key string `json:"key"`
}

// CreateRecoveryKey makes the key that opens the secrets of all later snapshots.
// With replace it also does if there is one.
func (c *Client) CreateRecoveryKey(ctx context.Context, replace bool, opts ...Option) (*RecoveryKey, error) {
	if replace {
		opts = append(opts, WithFilter("replace", "true"))
	}
	return c.exchange[RecoveryKey](ctx, http.MethodPost, path("cluster", "recovery-key"), nil, opts)
}

// PublicRecoveryKey is the half of a recovery key that encrypts.
type PublicRecoveryKey struct {
	// PublicKey is the X25519 public key that `paceline cluster create` derives from the recovery key.
	PublicKey []byte `json:"publicKey"`
}

// SetRecoveryKey gives the cluster a recovery key that the caller has made and saved. It fails if the cluster has another one.
func (c *Client) SetRecoveryKey(ctx context.Context, key PublicRecoveryKey, opts ...Option) error {
	return c.act(ctx, http.MethodPut, path("cluster", "recovery-key"), key, opts)
}
