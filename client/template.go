package client

import (
	"bytes"
	"encoding/json"

	"github.com/pacelinehq/paceline/fsm"
)

// Masked is the value in [fsm.Template.Environment] or [fsm.HealthCheck.Headers]
// of an entry that the client's token may not see. The API refuses it, so that a
// template which was read with such a token cannot blank the values of the real one.
const Masked = "\x00"

// TemplateView is a template in the API's JSON: a variable whose value the reader
// may not see is null there, which a map of strings would take for "". So is
// a header of a check, which is [Masked] in the view itself.
type TemplateView struct {
	fsm.Template
	// Environment takes the place of the template's own; nil stands for [Masked].
	Environment map[string]*string `json:"environment,omitempty"`
}

// ViewTemplate returns a template as the API's JSON has it.
func ViewTemplate(t *fsm.Template) *TemplateView {
	return &TemplateView{Template: *t, Environment: maskedToNull(t.Environment)}
}

func (v *TemplateView) template() *fsm.Template {
	t := v.Template
	if v.Environment != nil {
		t.Environment = nullToMasked(v.Environment)
	}
	return &t
}

// plainView is a [TemplateView] without its JSON methods.
type plainView TemplateView

// viewWithHeaders is the JSON form of a [TemplateView] whose checks may have null for a header.
type viewWithHeaders struct {
	plainView
	HealthCheck  *checkView `json:"healthCheck,omitempty"`
	TrafficCheck *checkView `json:"trafficCheck,omitempty"`
	CatchUpCheck *checkView `json:"catchUpCheck,omitempty"`
}

type checkView struct {
	fsm.HealthCheck
	Headers map[string]*string `json:"headers,omitempty"`
}

func viewCheck(c *fsm.HealthCheck) *checkView {
	if c == nil {
		return nil
	}
	return &checkView{*c, maskedToNull(c.Headers)}
}

// checkOr returns the check that was decoded, or the fallback if the JSON had none.
func (c *checkView) checkOr(fallback *fsm.HealthCheck) *fsm.HealthCheck {
	if c == nil {
		return fallback
	}

	c.HealthCheck.Headers = nullToMasked(c.Headers)
	return &c.HealthCheck
}

// MarshalJSON implements [json.Marshaler].
func (v TemplateView) MarshalJSON() ([]byte, error) {
	var form any = plainView(v)
	hasHeaders := func(c *fsm.HealthCheck) bool { return c != nil && len(c.Headers) > 0 }
	if hasHeaders(v.HealthCheck) || hasHeaders(v.TrafficCheck) || hasHeaders(v.CatchUpCheck) {
		form = viewWithHeaders{plainView(v), viewCheck(v.HealthCheck), viewCheck(v.TrafficCheck), viewCheck(v.CatchUpCheck)}
	}

	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false) // the caller's encoder decides
	err := encoder.Encode(form)
	return out.Bytes(), err
}

// UnmarshalJSON implements [json.Unmarshaler].
func (v *TemplateView) UnmarshalJSON(data []byte) error {
	form := viewWithHeaders{plainView: plainView(*v)}
	if err := json.Unmarshal(data, &form); err != nil {
		return err
	}

	*v = TemplateView(form.plainView)
	v.HealthCheck = form.HealthCheck.checkOr(v.HealthCheck)
	v.TrafficCheck = form.TrafficCheck.checkOr(v.TrafficCheck)
	v.CatchUpCheck = form.CatchUpCheck.checkOr(v.CatchUpCheck)
	return nil
}

func maskedToNull(values map[string]string) map[string]*string {
	out := make(map[string]*string, len(values))
	for name, value := range values {
		out[name] = nil
		if value != Masked {
			out[name] = &value
		}
	}
	return out
}

func nullToMasked(values map[string]*string) map[string]string {
	if values == nil {
		return nil
	}

	out := make(map[string]string, len(values))
	for name, value := range values {
		out[name] = Masked
		if value != nil {
			out[name] = *value
		}
	}
	return out
}
