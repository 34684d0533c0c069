package output

import "regexp"

// manualPage finds a page of the manual, with an optional heading, as hints name it.
var manualPage = regexp.MustCompile(`(?:^| )docs/([\w/-]+)\.md(#[\w-]+)?`)

// WithDocsCommand adds to a hint that names a page of the manual the command that prints it. The hints themselves
// cannot say so: some are stored, and the API's clients have no such command.
func WithDocsCommand(hint string) string {
	match := manualPage.FindStringSubmatch(hint)
	if match == nil {
		return hint
	}
	return hint + "; to read the page: paceline docs " + ShellWord(match[1]+match[2])
}
