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
}

// hasQuestions reports whether a read, whose JSON is text, asks other keys. A typed language writes the zero values of all
// members, so an empty key counts only if it stands alone.
func hasQuestions(o object, text []byte) bool {
	only := onlyMember(text)
	hasOnlyKey := only != nil && hasMember(text, "key")
	return hasOnlyKey || o.isSet("questions") || slices.ContainsFunc(questionMembers, o.isSet)
}

func hasMember(text []byte, name string) bool {
	for quoted := range valuejson.Members(text) {
		if strings.EqualFold(valuejson.Unquote(quoted), name) {
			return true
		}
	}
	return false
}

// asksNobody reports whether a read sets nothing, and its only empty list is questions. The program has computed that list,
// and expects another run. A zero value would have other empty lists, or none.
func asksNobody(o object, text []byte) (hasEmptyList bool) {
	for quoted, value := range valuejson.Members(text) {
		if !valuejson.IsEmptyArray(value) {
			continue
		}
		if !strings.EqualFold(valuejson.Unquote(quoted), "questions") {
			return false
		}
		hasEmptyList = true
	}
	return hasEmptyList && !slices.ContainsFunc(readMembers, o.isSet)
}

// isSet reports whether a member has more than the zero value of a typed language.
func (o object) isSet(name string) bool { return !isZero(o[name]) && string(o[name]) != "{}" }

// parseQuestions reads one question, or a list of them.
func parseQuestions(o object) (*Questions, error) {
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
	q, err := parseQuestion(o)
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
			q, err = parseQuestion(o)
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
// not be able to make the reply invalid. So a text that no key can have gives a question without a key.
func parseQuestion(o object) (durablekeys.Question, error) {
	if text := o["key"]; text != nil && text[0] == '"' {
		if len(valuejson.Unquote(text)) > durablekeys.MaxKey || durablekeys.HasUnpairedSurrogate(text) {
			return durablekeys.Question{}, nil
		}
	}

	m, err := parseAddressed(o, "key")
	return durablekeys.Question{Group: m.Group, Key: m.To, JSON: m.JSON}, err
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
	case r.Read == nil && !r.hasStatus && len(r.body.Data) == 0: // what a handler replies to the kinds that it does not know
		return errors.New("the reply to a question needs a status or a body")
	}
	return nil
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
