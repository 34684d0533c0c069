package problem_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/routing/internal/problem"
)

func TestPageEchoesNoMarkup(t *testing.T) {
	if page := problem.PageOf("<b>", ""); strings.Contains(page, "<b>") || !strings.Contains(page, "&lt;b&gt;") {
		t.Errorf("the built-in page does not escape its detail: %s", page)
	}
	if page := problem.PageOf("<b>", "{{status}} {{message}} {{detail}}"); strings.Contains(page, "<b>") {
		t.Errorf("a service's page got the detail: %s", page)
	}
}
