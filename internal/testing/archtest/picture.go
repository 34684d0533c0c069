package archtest

import (
	"go/ast"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// picturePage has the picture of the top-level folders. It is the only list of their order.
const picturePage = "docs/ARCHITECTURE.md"

// cell is one folder in the picture.
type cell struct {
	folder string
	row    int // 0 is the top
	line   int // in picturePage
}

// readPicture returns the cells of the page's first code block. Each line that begins with "│" is a row, and its cells end at the last "│".
func readPicture(root string) ([]cell, error) {
	text, err := os.ReadFile(filepath.Join(root, picturePage))
	if err != nil {
		return nil, err
	}

	before, rest, _ := strings.Cut(string(text), "```")
	block, _, _ := strings.Cut(rest, "```")
	firstLine := strings.Count(before, "\n") + 1

	var cells []cell
	row := 0
	for i, line := range strings.Split(block, "\n") {
		if !strings.HasPrefix(line, "│") {
			continue
		}

		parts := strings.Split(line, "│")
		for _, folder := range parts[1 : len(parts)-1] {
			cells = append(cells, cell{strings.TrimSpace(folder), row, firstLine + i})
		}
		row++
	}
	return cells, nil
}

// checkPicture compares the picture with the imports of the whole tree. It runs once, with the first package.
func checkPicture(c *checker, p *Package) {
	if p != c.Packages[0] {
		return
	}

	cells, err := readPicture(c.Root)
	if err != nil {
		c.reportLine(picturePage, 0, "cannot be read: %v", err)
		return
	}

	rows := map[string]int{}
	for _, cell := range cells {
		if _, isRepeated := rows[cell.folder]; isRepeated {
			c.reportLine(picturePage, cell.line, "%s is in the picture twice", cell.folder)
			continue
		}
		rows[cell.folder] = cell.row
	}

	restsOnNextRow := checkDownwards(c, rows)
	for _, cell := range cells {
		hasCode := slices.ContainsFunc(c.Packages, func(p *Package) bool { return topFolder(p.Dir) == cell.folder })
		isInnerRow := cell.row > 0 && cell.row < cells[len(cells)-1].row

		switch {
		case !hasCode:
			c.reportLine(picturePage, cell.line, "%q is no top-level folder with Go code", cell.folder)
		case isInnerRow && !restsOnNextRow[cell.folder]:
			c.reportLine(picturePage, cell.line, "%s imports nothing of the next row; draw it lower", cell.folder)
		}
	}
}

// checkDownwards reports each package whose folder has no row, and each import of a folder that is not in a lower row.
// It returns the folders that import the row directly below theirs.
func checkDownwards(c *checker, rows map[string]int) (restsOnNextRow map[string]bool) {
	restsOnNextRow = map[string]bool{}
	for _, p := range c.Packages {
		from := topFolder(p.Dir)
		fromRow, isDrawn := rows[from]
		if !isDrawn {
			c.report(p.Files[0], p.Files[0].AST.Name.Pos(), "the folder %s is missing from the picture in %s", from, picturePage)
			continue
		}

		productImports(p, func(f *File, spec *ast.ImportSpec, name string, isOurs bool) {
			to := topFolder(name)
			switch {
			case !isOurs || to == from:
			case rows[to] <= fromRow:
				c.report(f, spec.Pos(), "%s must not import %s: the picture in %s does not have %s in a lower row", from, name, picturePage, to)
			case rows[to] == fromRow+1:
				restsOnNextRow[from] = true
			}
		})
	}
	return restsOnNextRow
}

// topFolder returns the first element of a slash-separated path.
func topFolder(dir string) string {
	folder, _, _ := strings.Cut(dir, "/")
	return folder
}
