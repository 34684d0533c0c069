package node

import (
	"bytes"
	"crypto/x509"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/scaling/driver/webhook"
)

// addWebhook adds the driver of a provisioner, if one is configured.
func (ds *drivers) addWebhook(c config.Webhook, state func() *fsm.State) error {
	if c.URL == "" {
		return nil
	}
	key, err := textfile.ReadValueFile(c.KeyFile, textfile.MaxKeyFile) // the provisioner signs with the same bytes
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "configuration", "", "--webhook-key-file cannot be read: %v", err)
	}
	cfg := webhook.Config{URL: c.URL, Key: bytes.TrimSpace(key), Cluster: func() string { return state().ClusterID() }}
	if cfg.Roots, err = readRoots("webhook-ca-file", c.CAFile); err != nil {
		return err
	}
	d, err := webhook.New(cfg)
	if err == nil {
		*ds = append(*ds, d)
	}
	return err
}

// readRoots returns the certificate authorities in the file that a flag names; nil without a file.
func readRoots(flag, file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}

	pem, err := textfile.ReadKeyFile(file, textfile.MaxKeyFile)
	if err != nil {
		return nil, fsm.Errorf(fsm.Invalid, "configuration", "", "--%s %q must be a readable PEM certificate file: %s", flag, file, textfile.Reason(err))
	}

	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fsm.Errorf(fsm.Invalid, "configuration", "", "--%s %q must be a readable PEM certificate file", flag, file)
	}
	return roots, nil
}
