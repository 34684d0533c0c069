package durablekeys

import "github.com/pacelinehq/paceline/fsm"

// KindQuestion is the kind of the turn that answers another key's question (ADR 155).
const KindQuestion = "question"

// The limits of questions. A question's body and that of its answer may each have [MaxMessage] bytes.
const (
	// MaxQuestions is how many one read may have.
	MaxQuestions = 100
	// QuestionBudget is how many a turn may cause, including those that the asked keys ask in turn.
	QuestionBudget = 1000
	// MaxQuestionDepth is the length of the longest chain of questions.
	MaxQuestionDepth = 3
)

// NoAnswer is the kind of error of a turn whose question has failed. The turn has changed nothing, and its program is not at fault.
const NoAnswer fsm.Kind = "no_answer"

// AskingStage begins the name of the stage in which a turn waits for a group's answers. The group's name follows.
const AskingStage = "asking:"

// Question is one that a turn asks.
type Question struct {
	// ID is that of the question's turn. Package turns sets it.
	ID string
	// Group is the asked key's; "" for the asker's own. Key is "" if the program has named one that cannot exist.
	Group, Key string
	JSON       []byte
}
