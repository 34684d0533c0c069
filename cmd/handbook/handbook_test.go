package handbook_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/pacelinehq/paceline/cmd/handbook"
)

const pets = `<!-- Generated. -->

# Pets

Feed the [cat](reference/cats.md#the---food-flag) or [dog](#dogs), as **a\_b &amp;
[others](https://example.com/x)** do. See [the code](../examples/pet.py), [docs/adr/1.md](adr/1.md) and [this](javascript:alert).

## Dogs

3. Walk <name> every day, in the morning and in the evening.

   ` + "```sh\n   paceline walk --with a-very-long-leash --through the-whole-park\n   ```" + `
4. Rest, and stop the walk by running ` + "`paceline stop --all`" + `.

### Puppies

| breed | needs | |
|---|---|---|
| ` + "`a\\|b`" + ` | scaling | |

## Dogs

Again.
`

func book() *handbook.Book {
	return handbook.New(fstest.MapFS{
		"README.md":         {Data: []byte("# Contents\n\nScale puppies.\n\n|a|b|\n|-|-|\n|[Pets](pets.md)|[whelps](pets.md#puppies)|")},
		"pets.md":           {Data: []byte(pets)},
		"reference/cats.md": {Data: []byte("# Cats\n\nNo dog.\n\n## The `--food` flag\n\nFish is best. It scales the meal.")},
	})
}

func TestFormat(t *testing.T) {
	const want = `# Pets

Feed the cat [reference/cats#the---food-flag] or
dog [pets#dogs], as **a_b & others
[https://example.com/x]** do. See the code
('examples/pet.py'), 'docs/adr/1.md' and this
('docs/javascript:alert').

## Dogs

3. Walk <name> every day, in the morning and in
   the evening.

   '''
   paceline walk --with a-very-long-leash --through the-whole-park
   '''
4. Rest, and stop the walk by running
   'paceline stop --all'.

### Puppies

- breed: 'a|b'
  needs: scaling

## Dogs

Again.
`
	text, _ := book().Read("pets")
	if got := strings.ReplaceAll(text.Format(50), "`", "'"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestRead(t *testing.T) {
	for _, c := range []struct {
		asked, topic string
		elements     int
	}{
		{"pets", "pets", 8},
		{"[pets]", "pets", 8},
		{"Pets.md", "pets", 8},
		{"docs/pets.md#dogs", "pets#dogs", 4},
		{"pets#puppies", "pets#puppies", 2},
		{"pets#dogs-1", "pets#dogs-1", 2},
		{"pets#of-another-release", "pets", 8},
		{"cats#the---food-flag", "reference/cats#the---food-flag", 2},
		{"birds", "", 0},
		{"reference", "", 0},
		{"", "", 0},
	} {
		text, found := book().Read(c.asked)
		if text.Topic != c.topic || len(text.Elements) != c.elements || found != (c.topic != "") {
			t.Errorf("%q: topic %q with %d elements, found %t; want %q with %d", c.asked, text.Topic, len(text.Elements), found, c.topic, c.elements)
		}
	}
}

func TestSearch(t *testing.T) {
	for query, want := range map[string][]string{
		"How do I SCALE?": {"pets#puppies", "reference/cats#the---food-flag"}, // guides come first, and the index never
		"puppy":           {"pets#puppies"},
		"scale fish":      {"reference/cats#the---food-flag", "pets#puppies"},
		"whelp":           {"pets#puppies", "pets", "pets#dogs", "pets#dogs-1"},
		"stopped runs":    {"pets#dogs"},
		"the":             nil,
		"bird":            nil,
	} {
		var got []string
		for _, hit := range book().Search(query) {
			got = append(got, hit.Topic)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q finds %q, want %q", query, got, want)
		}
	}

	want := handbook.Hit{Topic: "reference/cats#the---food-flag", Title: "Cats: The --food flag", Excerpt: "It scales the meal."}
	if got := book().Search("meals"); !slices.Equal(got, []handbook.Hit{want}) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestServeHTTP(t *testing.T) {
	for _, c := range []struct {
		query  string
		status int
		part   string
	}{
		{"topic=reference/cats", http.StatusOK, `{"tag":"h1","anchor":"cats","children":[{"text":"Cats"}]}`},
		{"search=fish", http.StatusOK, `"excerpt":"Fish is best"`},
		{"search=bird", http.StatusOK, `[]`},
		{"topic=../handbook.go", http.StatusNotFound, "no such page"},
		{"search=" + strings.Repeat("a", handbook.MaxQuery+1), http.StatusBadRequest, "at most 200 bytes"},
	} {
		w := httptest.NewRecorder()
		book().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/?"+c.query, nil))

		isJSON := json.Valid(w.Body.Bytes())
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.part) || isJSON != (c.status == http.StatusOK) {
			t.Errorf("%.40s: %d %s, want %d with %s", c.query, w.Code, w.Body, c.status, c.part)
		}
	}
}
