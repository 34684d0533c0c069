package certificateapi

import (
	"cmp"
	"encoding/base64"
	"net/http"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/routing/cert/pemcert"
)

const acmeNoun = "ACME configuration"

// acmeName is the name of the ACME settings in a plan.
const acmeName = "cluster"

// Kind returns the API of the ACME settings.
func (h *Handlers) Kind() api.Kind {
	return api.Kind{Name: fsm.KindACME, Routes: h.acmeRoutes, Add: addACME, Events: api.OneEvent(acmeSettingsEvent)}
}

func (h *Handlers) acmeRoutes() []*api.Route {
	const tag, one = "certificates", "/v1/acme"
	return []*api.Route{
		{ID: "get-acme", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read the ACME settings and the state of the account",
			Access: api.Viewer, Read: true, Answer: client.ACMEStatus{}, ETag: api.ETagOfSettings, Handle: getACME},
		{ID: "configure-acme", Method: http.MethodPost, Path: one, Tag: tag, Summary: "Change the ACME settings, and accept the CA's terms of service",
			Access: api.Admin, Write: true, Conditional: true, Body: client.ACMERequest{}, Answer: client.ACMEStatus{}, ETag: api.ETagOfSettings, Handle: h.configureACME},
	}
}

// acmeStatus copies the settings field by field, so that no key can follow.
func acmeStatus(s *fsm.State) client.ACMEStatus {
	settings, configured := s.ACME()
	if !configured {
		return client.ACMEStatus{}
	}

	status := client.ACMEStatus{
		Configured: true, Paused: settings.Paused, Email: settings.Email, Directory: settings.Directory,
		RootCAs: settings.RootCAs, EABKeyID: settings.EABKeyID, UpdatedAt: settings.UpdatedAt,
	}
	if account, exists := s.ACMEAccounts.Get(settings.Directory); exists {
		status.Account = account.URL
		status.Failure = account.Failure
	}
	return status
}

func getACME(c *api.Call) error {
	s, err := c.State()
	if err != nil {
		return err
	}
	if err := c.Found(s.ACMESettings.Len()); err != nil {
		return err
	}
	return showACME(c, s)
}

// showACME ignores If-None-Match, because the account changes without the revision of the settings.
func showACME(c *api.Call, s *fsm.State) error {
	if settings, exists := s.ACME(); exists {
		c.ETag(settings.Revision)
	}
	return c.JSON(http.StatusOK, acmeStatus(s))
}

// configureACME merges the request into the settings of a strong state, and stores them if those are still the same.
func (h *Handlers) configureACME(c *api.Call) error {
	var req client.ACMERequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	want, err := c.WantedRevision()
	if err != nil {
		return err
	}
	s, err := c.StrongState()
	if err != nil {
		return err
	}

	old, exists := s.ACME()
	if !exists {
		old = &fsm.ACMESettings{}
	}
	if err := s.CheckRevision(acmeNoun, "", want, old.Revision); err != nil {
		return err
	}

	settings, err := mergeACME(old, req)
	if err != nil {
		return err
	}
	if err := h.setEABKey(c, &settings, req.EABKey); err != nil {
		return err
	}
	if err := settings.Validate(); err != nil { // before the log gets a URL with a password
		return err
	}

	s, err = c.WriteAndRead(fsm.ConfigureACME{Settings: settings, Reissue: req.Reissue, IfRevision: new(old.Revision)})
	if err != nil {
		return err
	}
	return showACME(c, s)
}

// addACME reads the ACME settings of a file.
func addACME(b *api.Batch, _ *api.Call, d client.Description) error {
	if d.Name != acmeName {
		return api.InvalidField(acmeNoun, "", "name", "must be "+acmeName)
	}
	if b.Command.ACME != nil {
		return fsm.Errorf(fsm.Invalid, d.Kind, d.Name, "is named twice")
	}
	if _, hasKey := jsonbody.ObjectOf(d.Fields)["eabKey"]; hasKey {
		return api.InvalidField(acmeNoun, "", "eabKey", "does not belong in a file").
			WithHint("store the key with: paceline certificate configure --acme-eab-key-file FILE")
	}

	var sent fsm.ACMESettings
	err := jsonbody.Decode(d.Fields, &sent, func() {
		if sent.EABKeyID != "" {
			sent.EABKey = &fsm.Sealed{} // stands for the stored one, which the command looks for
		}
	})
	if err != nil {
		return err
	}

	settings, err := mergeACME(&fsm.ACMESettings{}, client.ACMERequest{Email: &sent.Email, Directory: &sent.Directory, RootCAs: &sent.RootCAs, EABKeyID: &sent.EABKeyID})
	b.Command.ACME = &settings
	return err
}

// mergeACME applies the request but its key. Root certificates and an external account belong to one CA.
func mergeACME(old *fsm.ACMESettings, req client.ACMERequest) (fsm.ACMESettings, error) {
	given := func(value *string, otherwise string) string { return strings.TrimSpace(*cmp.Or(value, &otherwise)) }

	settings := fsm.ACMESettings{
		Email:     given(req.Email, old.Email),
		Directory: cmp.Or(given(req.Directory, old.Directory), client.LetsEncrypt),
	}
	if settings.Directory != old.Directory {
		old = &fsm.ACMESettings{}
	}

	settings.EABKeyID = given(req.EABKeyID, old.EABKeyID)
	if settings.EABKeyID == old.EABKeyID {
		settings.EABKey = old.EABKey
	}

	if text := given(req.RootCAs, old.RootCAs); text != "" {
		roots, err := pemcert.ParseRoots([]byte(text))
		if err != nil {
			return settings, api.InvalidField(acmeNoun, "", "rootCas", "is not usable: "+err.Error())
		}
		settings.RootCAs = string(roots)
	}
	return settings, nil
}

// setEABKey seals a new key of the external account, or checks that this cluster can open the stored one.
func (h *Handlers) setEABKey(c *api.Call, settings *fsm.ACMESettings, key *string) error {
	if key != nil && *key == "" {
		settings.EABKey = nil
		return nil
	}
	if key == nil && settings.EABKey == nil {
		return nil
	}
	if h.deps.Secrets == nil {
		return api.Unavailable(c.Node() + " does not store secrets")
	}

	if key == nil {
		if _, err := h.deps.Secrets.OpenSecret(c.Ctx, settings.EABKey.AsSecret(fsm.EABKeyName)); err != nil {
			return cmp.Or[error](c.Ctx.Err(), api.InvalidField(acmeNoun, "", "eabKey", "must be given again: this cluster cannot decrypt the stored one"))
		}
		return nil
	}

	// Some CAs hand the key out with padding, or in standard base64.
	text := strings.NewReplacer("+", "-", "/", "_").Replace(strings.Trim(*key, "\ufeff \t\r\n="))
	mac, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(mac) == 0 {
		return api.InvalidField(acmeNoun, "", "eabKey", "must be the HMAC key in base64url, as the CA hands it out")
	}

	sealed, err := h.deps.Secrets.SealSecret(c.Ctx, fsm.EABKeyName, []byte(base64.RawURLEncoding.EncodeToString(mac)))
	if err != nil {
		return err
	}
	settings.EABKey = &fsm.Sealed{Key: sealed.Key, Data: sealed.Sealed}
	return nil
}

func acmeSettingsEvent(c fsm.Change, settings *fsm.ACMESettings) (client.Event, bool) {
	e := client.Event{Type: "acme.configured", Message: "certificates are ordered from " + settings.Directory}
	return e, !c.Removed() && !settings.Paused
}
