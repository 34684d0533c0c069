package turnjson

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

// questionMembers are those of one question, in a read or in its list.
var questionMembers = []string{"key", "keyBase64", "group", "body"}

// InvalidKeyAnswer is the answer to a question whose key cannot exist.
const InvalidKeyAnswer = `{"status":400,"body":null}`

// Questions are those of one read.
type Questions struct {
	List []durablekeys.Question
	// isList says that the program has written a list, and so gets one.
	isList bool
	// mayBeZero says that the read sets nothing. Beside other fields of a reply, it is a typed language's zero value.
	mayBeZero bool
}

// hasQuestions reports whether a read sets a member that asks other keys.
func hasQuestions(o object) bool {
	return o.isSet("questions") || slices.ContainsFunc(questionMembers, o.isSet)
}

func hasMember(text []byte, name string) bool {
	for quoted := range valuejson.Members(text) {
		if strings.EqualFold(valuejson.Unquote(quoted), name) {
			return true
		}
	}
	return false
}

// emptyQuestions returns those of a read that names members of questions but sets nothing, and nil for any other read.
// A client without a cookie can cause one. If it ended the turn, that client would get a 200, or a listener.
func emptyQuestions(o object, text []byte) *Questions {
	if slices.ContainsFunc(readMembers, o.isSet) {
		return nil
	}

	var namesOne, namesList bool
	for quoted, value := range valuejson.Members(text) {
		name := valuejson.Unquote(quoted)
		isList := strings.EqualFold(name, "questions")
		if isList && valuejson.IsEmptyArray(value) {
			return &Questions{isList: true, mayBeZero: true}
		}
		namesList = namesList || isList
		namesOne = namesOne || slices.ContainsFunc(questionMembers, func(member string) bool { return strings.EqualFold(member, name) })
	}

	switch {
	case namesOne:
		return &Questions{List: []durablekeys.Question{{}}, mayBeZero: true}
	case namesList:
		return &Questions{isList: true, mayBeZero: true}
	}
	return nil
}

// isSet reports whether a member has more than the zero value of a typed language.
func (o object) isSet(name string) bool { return !isBlank(o[name]) }

// isBlank is [isZero] for a value that may also be an object.
func isBlank(value []byte) bool { return isZero(value) || string(value) == "{}" }

// parseQuestions reads one question, or a list of them. text is the JSON of o.
func parseQuestions(o object, text []byte) (*Questions, error) {
	isList, allowed := o.isSet("questions"), questionMembers
	if isList {
		allowed = []string{"questions"}
	}
	if o.isSet("index") && o.isSet("group") {
		return nil, errors.New("read has index and group, but a turn reads only its own group's indexes; ask a key of the other group")
	}
	for _, name := range readMembers {
		if o.isSet(name) && !slices.Contains(allowed, name) {
			return nil, fmt.Errorf("read has %s beside a question; it takes either key, group and body, or a list of those in questions", name)
		}
	}

	if isList {
		list, err := parseQuestionList(o["questions"])
		return &Questions{List: list, isList: true}, err
	}
	q, err := parseQuestion(o, text)
	if err != nil {
		return nil, fmt.Errorf("in read, %w", err)
	}
	return &Questions{List: []durablekeys.Question{q}}, nil
}

func parseQuestionList(text []byte) (list []durablekeys.Question, err error) {
	if text[0] != '[' {
		return nil, errors.New(`in read, questions must be a list, such as [{"key": "anna", "body": 1}]`)
	}

	size := 0
	for item := range valuejson.Items(text) {
		var q durablekeys.Question
		o, err := parseObject("the question", item, questionMembers)
		if err == nil {
			q, err = parseQuestion(o, item)
		}
		if err != nil {
			return nil, fmt.Errorf("in question %d, %w", len(list)+1, err)
		}

		list = append(list, q)
		size += len(q.JSON)
		if len(list) > durablekeys.MaxQuestions || size > durablekeys.MaxRead {
			return nil, fmt.Errorf("a read may have at most %d questions, with %d bytes together; ask the others in the next read", durablekeys.MaxQuestions, durablekeys.MaxRead)
		}
	}
	return list, nil
}

// parseQuestion reads a question, which is addressed and limited as a message is. A client may have chosen its key, and must
// not be able to make the reply invalid. So a key that cannot exist gives a question without a key. text is the JSON of o.
func parseQuestion(o object, text []byte) (durablekeys.Question, error) {
	m, err := parseAddressed(o, "key")
	if err != nil && o != nil && hasImpossibleKey(o, text) {
		return durablekeys.Question{}, nil
	}
	return durablekeys.Question{Group: m.Group, Key: m.To, JSON: m.JSON}, err
}

// hasImpossibleKey reports whether a question's key is null, or a string that no key can be.
func hasImpossibleKey(o object, text []byte) bool {
	isNamed := hasMember(text, "key") || hasMember(text, "keyBase64")
	isText := func(name string) bool { return o[name] == nil || o[name][0] == '"' }
	_, err := receiverOf(o, "key")
	return err != nil && isNamed && isText("key") && isText("keyBase64")
}

// Result returns the item of a turn's reads, given the result of [Reply.Answer] for each question.
func (q *Questions) Result(answers [][]byte) []byte {
	if !q.isList {
		return answers[0]
	}
	return slices.Concat([]byte(`{"answers":[`), bytes.Join(answers, []byte(",")), []byte("]}"))
}

// QuestionFields returns the members of a question's turn that describe its cause. body is JSON.
func QuestionFields(from string, body []byte) []byte {
	return append(fieldsFrom(durablekeys.KindQuestion, from), body...)
}

// FitQuestion refuses what a turn of the kind question may not reply.
func (r *Reply) FitQuestion(v *entries.View) error {
	switch {
	case r.Changes(v):
		return errors.New("it changes its key or starts work, but the reply to a question may only have status and body, or a read; send a message to change a key")
	case r.body.IsBinary:
		return errors.New("it has base64, but an answer is JSON; reply with body")
	case r.Read == nil && !r.hasStatus && !r.hasAnswerBody(): // what a handler replies to the kinds that it does not know
		return errors.New("the reply to a question needs a status or a body")
	}
	return nil
}

// hasAnswerBody reports whether the reply has a body that is more than a typed language's zero value. Such a language
// writes its other members too, so an empty body counts only if it stands alone.
func (r *Reply) hasAnswerBody() bool {
	isZeroValue := r.bodyType == jsonType && isBlank(r.body.Data) && onlyMember(r.text) == nil
	return len(r.body.Data) > 0 && !isZeroValue
}

// Answer returns the reply to a question as its asker gets it. A text becomes a string, and headers are left out.
func (r *Reply) Answer() []byte {
	b := append(make([]byte, 0, 32+len(r.body.Data)), `{"status":`...)
	b = append(strconv.AppendInt(b, int64(r.Status), 10), `,"body":`...)
	switch {
	case len(r.body.Data) == 0:
		b = append(b, "null"...)
	case r.bodyType == jsonType:
		b = append(b, r.body.Data...)
	default:
		b = valuejson.AppendString(b, string(r.body.Data))
	}
	return append(b, '}')
}

// HasAnswers reports whether what [Encode] has returned has the answer to a question.
func HasAnswers(turn []byte) bool {
	for name, reads := range valuejson.Members(turn) {
		if string(name) != `"reads"` {
			continue
		}
		for result := range valuejson.Items(reads) {
			if hasMember(result, "status") || hasMember(result, "answers") {
				return true
			}
		}
	}
	return false
}
