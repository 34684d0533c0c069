package compose

// RuleOf returns the rule that the table has for exactly this pattern.
func RuleOf(pattern string) (Rule, bool) {
	rule, exists := newRuleTable()[pattern]
	return rule, exists
}
