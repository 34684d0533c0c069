package handbook

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// unbrokenSpace stands for a space within code until the lines are wrapped.
const unbrokenSpace = "\x00"

// Format returns the text for a terminal of that many columns. Code is never wrapped, so that it can be copied.
func (t Text) Format(width int) string {
	return strings.ReplaceAll(formatBlocks(t.Elements, width), unbrokenSpace, " ") + "\n"
}

func formatBlocks(elements []Element, width int) string {
	var blocks []string
	for _, e := range elements {
		blocks = append(blocks, formatBlock(e, width))
	}
	return strings.Join(blocks, "\n\n")
}

func formatBlock(e Element, width int) string {
	switch {
	case e.isHeading():
		level := int(e.Tag[1] - '0')
		return strings.Repeat("#", level) + " " + formatInline(e)
	case e.Tag == "pre": // not indented, which would break a pasted file or here-document
		return "```\n" + e.Text + "```"
	case e.Tag == "ul" || e.Tag == "ol":
		return formatList(e, width)
	case e.Tag == "table":
		return formatTable(e, width)
	case e.Tag == "blockquote":
		return hang("  ", formatBlocks(e.Children, width-2))
	}
	return wrap(formatInline(e), width)
}

func formatList(list Element, width int) string {
	var items []string
	for i, item := range list.Children {
		marker := choose(list.Tag == "ol", fmt.Sprint(list.Start+i, ". "), "- ")
		items = append(items, hang(marker, formatBlocks(item.Children, width-len(marker))))
	}
	return strings.Join(items, "\n")
}

// formatTable makes an entry of each row, because few of the manual's tables fit side by side in a terminal.
func formatTable(table Element, width int) string {
	head := table.Children[0].Children

	var lines []string
	for _, row := range table.Children[1:] {
		for i, cell := range row.Children {
			if cell.plain() == "" {
				continue
			}

			text := formatInline(cell)
			if label := formatInline(head[i]); label != "" {
				text = label + ": " + text
			}
			lines = append(lines, hang(choose(i == 0, "- ", "  "), wrap(text, width-2)))
		}
	}
	return strings.Join(lines, "\n")
}

func formatInline(e Element) string {
	text := e.Text
	for _, child := range e.Children {
		text += formatInline(child)
	}

	switch e.Tag {
	case "code":
		return "`" + strings.ReplaceAll(text, " ", unbrokenSpace) + "`"
	case "strong":
		return "**" + text + "**"
	case "a":
		return text + " [" + e.Topic + e.URL + "]"
	}
	return text
}

// hang puts a marker before the first line of a text, and indents the other lines as far.
func hang(marker, text string) string {
	lines := strings.Split(text, "\n")
	for i := 1; i < len(lines); i++ {
		if lines[i] != "" {
			lines[i] = strings.Repeat(" ", len(marker)) + lines[i]
		}
	}
	return marker + strings.Join(lines, "\n")
}

// wrap breaks lines only at spaces, so that flags and topics stay whole.
func wrap(text string, width int) string {
	var b strings.Builder
	column := 0
	for word := range strings.FieldsSeq(text) {
		length := utf8.RuneCountInString(word)
		switch {
		case column == 0:
		case column+1+length > width:
			b.WriteByte('\n')
			column = 0
		default:
			b.WriteByte(' ')
			column++
		}

		b.WriteString(word)
		column += length
	}
	return b.String()
}
