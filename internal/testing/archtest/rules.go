package archtest

// Rule is one thing that the repository's code must hold to.
type Rule struct {
	// Name identifies the rule in reports and names its fixtures.
	Name string
	// Why says what goes wrong without the rule.
	Why string
	// Waivable rules accept an archtest:ok comment with a reason.
	Waivable bool
	// Ratchet rules let a file keep the violations that [RatchetFile] counts for it.
	Ratchet bool

	check func(c *checker, p *Package)
}

// Limits on the size of code, in statements; see countStatements.
const (
	maxFileStatements     = 300
	maxTestFileStatements = 550
	maxFuncStatements     = 70
	maxTestFuncStatements = 100
	maxMainStatements     = 40
)

// designFrom is the number of lines from which a package owes a DESIGN.md.
const designFrom = 300

// Rules lists every rule.
func Rules() []Rule {
	return []Rule{
		{Name: "picture", check: checkPicture,
			Why: "an import against the order of the folders makes a cycle of responsibilities"},
		{Name: "imports", check: checkImports,
			Why: "the order of the folders alone would let clients depend on the inside of a node"},
		{Name: "external-imports", check: checkExternalImports,
			Why: "a library that only one layer knows can be replaced there"},
		{Name: "store-hook", check: checkStoreHook,
			Why: "the store's replication, admission and log must be readable without the rules of durable keys"},
		{Name: "fsm-imports", check: checkFSMImports,
			Why: "the replicated state must be computed the same on every node"},
		{Name: "fsm-clock", check: checkFSMClock,
			Why: "time is stamped by the proposer; a clock differs between replicas"},
		{Name: "fsm-goroutine", check: checkFSMGoroutines,
			Why: "the order of goroutines differs between replicas"},
		{Name: "fsm-map-range", check: checkFSMMapRange, Waivable: true,
			Why: "the order of a map differs between replicas"},
		{Name: "unicode-tables", check: checkUnicodeTables,
			Why: "the nodes of one cluster may be built with different versions of Go"},
		{Name: "fsm-command-table", check: checkCommandTable,
			Why: "the vocabulary of the log is one explicit table"},
		{Name: "fsm-command-script", check: checkCommandScripts,
			Why: "a command that no script uses has no recorded behaviour"},
		{Name: "fsm-file-topic", check: checkFSMFileTopics,
			Why: "the listing of fsm is its only map"},
		{Name: "package-doc", check: checkPackageDoc,
			Why: "a reader starts at the package's purpose"},
		{Name: "exported-doc", check: checkExportedDocs,
			Why: "what others may use has to say what it does"},
		{Name: "design", check: checkDesign,
			Why: "invariants and rejected ideas are lost when only the code is kept"},
		{Name: "file-size", check: checkFileSize,
			Why: "a file has to be read in one go"},
		{Name: "func-size", check: checkFuncSize,
			Why: "a function has to fit the screen and the head"},
		{Name: "main-size", check: checkMainSize,
			Why: "what is in main cannot be embedded or tested"},
		{Name: "hidden-assignment", check: checkHiddenAssignments, Ratchet: true,
			Why: "a reader takes the line for a test and misses the write"},
		{Name: "mixed-operators", check: checkMixedOperators, Ratchet: true,
			Why: "a condition must be readable without a table of precedence"},
		{Name: "optional-interface", check: checkOptionalInterfaces, Waivable: true,
			Why: "if the methods drift apart, the code still compiles and the feature is silently skipped"},
		{Name: "no-init", check: checkInit,
			Why: "init hides the order of things; tables and constructors show it"},
		{Name: "log-keys", check: checkLogKeys,
			Why: "of two values under one key, readers of JSON see one"},
		{Name: "advice-to-empty", check: checkAdviceToEmpty,
			Why: "whoever follows such a hint may delete the only copy of some data"},
		{Name: "user-files", check: checkUserFiles, Waivable: true, Ratchet: true,
			Why: "a reader that opens a file itself misses encodings, line ends and limits"},
		{Name: "file-writes", check: checkFileWrites, Waivable: true,
			Why: "a writer of its own forgets a sync, or replaces a key"},
		{Name: "spawn", check: checkSpawn, Waivable: true,
			Why: "a process that is forked beside an instance would be paused and killed with it"},
		{Name: "token-reach", check: checkTokenReach, Waivable: true,
			Why: "a check that asks a token's patterns misses the exceptions to them"},
		{Name: "api-dependencies", check: checkAPIDependencies,
			Why: "a topic's Deps must show everything that its handlers can reach"},
		{Name: "api-methods", check: checkAPIMethods,
			Why: "a type that every handler extends ends up knowing every topic"},
		{Name: "copies", check: checkCopies, Waivable: true,
			Why: "a fix reaches only one copy of a back-off or a formatter"},
		{Name: "cli-fields", check: checkCLIFields, Waivable: true,
			Why: "a line feed in a user's text would let it pose as a line of the CLI's own"},
		{Name: "cli-topics", check: checkCLITopics,
			Why: "what topics take from each other ties them together; the core is the place to share"},
		{Name: "test-sleep", check: checkTestSleep, Waivable: true,
			Why: "a sleep is either too short and flaky or too long and slow"},
		{Name: "test-polling", check: checkPolling, Waivable: true, Ratchet: true,
			Why: "a deadline that suits a quiet machine fails on a busy one"},
		{Name: "test-programs", check: checkPrograms,
			Why: "CI must recognize a test that did not run for want of a program"},
		{Name: "test-tiers", check: checkTestTiers, Waivable: true,
			Why: "a test that no routine command runs is no guard"},
		{Name: "test-harness", check: checkHarness, Waivable: true,
			Why: "a copy takes the ports of other tests, and leaves processes behind"},
		{Name: "fuzz-targets", check: checkFuzzTargets,
			Why: "a target that is not listed only ever sees its seeds"},
		{Name: "mutations", check: checkMutations,
			Why: "a mutation whose text is gone would fail only in the nightly tier"},
		{Name: "external-tests", check: checkExternalTests,
			Why: "tests from outside read as usage and survive refactoring"},
		{Name: "no-todo", check: checkTodo,
			Why: "work that is left belongs into an issue"},
		{Name: "waiver-reason", check: checkWaivers,
			Why: "a waiver without a reason cannot be judged"},
	}
}
