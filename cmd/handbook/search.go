package handbook

import (
	"cmp"
	"io/fs"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

const (
	// MaxQuery is the size of the longest query, in bytes.
	MaxQuery = 200

	maxHits      = 10
	excerptWords = 24

	// namedPageWeight puts the top of a page that a query names before the page's sections.
	namedPageWeight = 1.3
)

// A Hit is a section that fits a query.
type Hit struct {
	Topic   string `json:"topic"`
	Title   string `json:"title"`
	Excerpt string `json:"excerpt"`
}

// A section is the text from one heading to the next.
type section struct {
	topic, title, text string
	// These hold the stems of the words, each between its own two spaces, so that strings.Count finds a word's frequency.
	pageStems, headingStems, textStems string
	// weight ranks guides above the pages that few readers need, and highest the headings that the table of contents links.
	weight float64
}

// indexPages keeps none of the parsed pages, which are several times as large as their text.
func indexPages(files fs.FS, names []string) []section {
	subjects := subjectsOf(parsePage(files, Index))

	var sections []section
	for _, name := range names {
		if name == Index {
			continue
		}

		page := parsePage(files, name)
		for rest := page; len(rest) > 0; {
			end := 1
			for end < len(rest) && !rest[end].isHeading() {
				end++
			}
			sections = append(sections, newSection(name, titleOf(page), subjects, rest[:end]))
			rest = rest[end:]
		}
	}
	return sections
}

// subjectsOf returns what the table of contents says about topics, in the words of readers: a page has its row, and a
// heading has the label of its link.
func subjectsOf(contents []Element) map[string]string {
	subjects := map[string]string{}
	for _, table := range contents {
		for _, row := range table.Children {
			for _, cell := range row.Children {
				for _, link := range cell.Children {
					subjects[link.Topic] += " " + choose(strings.Contains(link.Topic, "#"), link.plain(), row.plain())
				}
			}
		}
	}
	return subjects
}

func newSection(page, pageTitle string, subjects map[string]string, elements []Element) section {
	heading := elements[0].plain()
	s := section{topic: page, title: pageTitle, text: Element{Children: elements[1:]}.plain(), weight: 1}
	if elements[0].Tag != "h1" {
		s.topic += "#" + elements[0].Anchor
		s.title += ": " + heading
	}

	switch {
	case !isGuide(page):
		s.weight = 0.7
	case s.topic != page && subjects[s.topic] != "":
		s.weight = 1.2
	}

	s.pageStems = spaced(stemsOf(pageTitle + " " + subjects[page]))
	s.headingStems = spaced(stemsOf(heading + subjects[s.topic]))
	s.textStems = spaced(stemsOf(s.text))
	return s
}

func isGuide(page string) bool {
	others := []string{"ARCHITECTURE", "BENCHMARKS", "testing"}
	return !strings.HasPrefix(page, "reference/") && !slices.Contains(others, page)
}

func spaced(stems []string) string { return " " + strings.Join(stems, "  ") + " " }

// fillers say nothing about the subject of a question.
var fillers = strings.Fields("a an and are can do does for from how i in is it my of on or the to what when where which why with")

var endings = []string{"ing", "ed", "s", "e", "i", "y"}

// stemsOf returns the words of a text in a form that is the same for "scale", "scales" and "scaling".
func stemsOf(text string) []string {
	var stems []string
	isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' }
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), isSeparator) {
		if slices.Contains(fillers, word) {
			continue
		}

		for _, ending := range endings {
			if len(word) >= len(ending)+3 && !strings.HasSuffix(word, "ss") {
				word = strings.TrimSuffix(word, ending)
			}
		}
		if n := len(word); n > 3 && word[n-1] == word[n-2] && unicode.IsLetter(rune(word[n-1])) { // "stopped"
			word = word[:n-1]
		}
		stems = append(stems, word)
	}
	return stems
}

// Search returns the sections that fit the words of a query best, by BM25. A word counts more in a heading.
func (b *Book) Search(query string) []Hit {
	sections := b.sections()
	stems := slices.Compact(slices.Sorted(slices.Values(stemsOf(query))))

	scores := make([]float64, len(sections))
	for _, stem := range stems {
		addScores(scores, sections, " "+stem+" ")
	}

	var found []int
	for i, score := range scores {
		if score == 0 {
			continue
		}

		if sections[i].beginsPageNamed(stems) {
			scores[i] *= namedPageWeight
		}
		found = append(found, i)
	}
	slices.SortStableFunc(found, func(a, b int) int { return cmp.Compare(scores[b], scores[a]) })

	hits := []Hit{}
	for _, i := range found[:min(len(found), maxHits)] {
		s := sections[i]
		hits = append(hits, Hit{Topic: s.topic, Title: s.title, Excerpt: excerpt(s.text, stems)})
	}
	return hits
}

// beginsPageNamed reports whether a section is the top of a page whose title has all the words of a query.
func (s section) beginsPageNamed(stems []string) bool {
	if strings.Contains(s.topic, "#") {
		return false
	}

	title := stemsOf(s.title)
	return !slices.ContainsFunc(stems, func(stem string) bool { return !slices.Contains(title, stem) })
}

// addScores adds what one word of the query contributes to the score of each section.
func addScores(scores []float64, sections []section, word string) {
	const usualLength = 1000 // of textStems

	frequencies := make([]float64, len(sections))
	having := 0.0
	for i, s := range sections {
		length := 0.5 + 0.5*float64(len(s.textStems))/usualLength
		inText := float64(strings.Count(s.textStems, word)) / length
		inTitles := 5*strings.Count(s.headingStems, word) + 2*strings.Count(s.pageStems, word)

		frequencies[i] = inText + float64(inTitles)
		if frequencies[i] > 0 {
			having++
		}
	}

	rarity := math.Log(1 + (float64(len(sections))-having+0.5)/(having+0.5))
	for i, frequency := range frequencies {
		scores[i] += sections[i].weight * rarity * frequency / (frequency + 2)
	}
}

var sentenceEnd = regexp.MustCompile(`[.:?] |\n`)

// excerpt returns the beginning of the first sentence that has the most words of the query.
func excerpt(text string, stems []string) string {
	best, most := "", -1
	for _, sentence := range sentenceEnd.Split(text, -1) {
		own := stemsOf(sentence)
		shared := 0
		for _, stem := range stems {
			if slices.Contains(own, stem) {
				shared++
			}
		}
		if shared > most {
			best, most = sentence, shared
		}
	}

	words := strings.Fields(best)
	if len(words) > excerptWords {
		words = append(words[:excerptWords], "…")
	}
	return strings.Join(words, " ")
}
