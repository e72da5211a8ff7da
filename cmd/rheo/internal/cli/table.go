package cli

import (
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/rheo-go/rheo/internal/wording"
)

// A table aligns text in columns. A heading that starts with ">" marks a numeric, right-aligned column.
type table struct {
	isNumber []bool
	rows     [][]string // rows[0] holds the headings
	above    []string   // the upper line of two-line headings
}

func newTable(headings ...string) *table {
	t := &table{rows: make([][]string, 1)}
	for _, heading := range headings {
		title, isNumber := strings.CutPrefix(heading, ">")
		t.rows[0] = append(t.rows[0], title)
		t.isNumber = append(t.isNumber, isNumber)
	}
	return t
}

func (t *table) add(cells ...string) {
	row := make([]string, len(cells))
	for i, cell := range cells {
		row[i] = wording.JoinLines(cell)
	}
	t.rows = append(t.rows, row)
}

func (t *table) dropFirstColumn() {
	t.isNumber = t.isNumber[1:]
	for i := range t.rows {
		t.rows[i] = t.rows[i][1:]
	}
}

// printTable fits a table to the terminal. It truncates only the last column, and never numbers. If any other cell
// overflows, its row continues on the next line. In a pipe, rows are neither wrapped nor truncated.
func (a *app) printTable(t *table) error {
	if _, total := t.measureColumns(); a.width > 0 && total > a.width {
		t.stackHeadings()
	}
	widths, gap := t.fitColumns(a.width)
	rows := t.rows
	if t.above != nil {
		rows = append([][]string{t.above}, rows...)
	}
	var text strings.Builder
	for _, row := range rows {
		text.WriteString(t.formatRow(row, widths, gap, a.width) + "\n")
	}
	_, err := io.WriteString(a.stdout, text.String())
	return outputError(err)
}

// stackHeadings narrows numeric columns by splitting their headings over two lines.
func (t *table) stackHeadings() {
	above := make([]string, len(t.isNumber))
	for i, heading := range t.rows[0] {
		first, rest, hasWords := strings.Cut(heading, " ")
		if hasWords && t.isNumber[i] && len(first) <= len(rest) {
			above[i] = first
			t.rows[0][i] = rest
			t.above = above
		}
	}
}

// measureColumns returns each column's natural width, and the total including two-space gaps.
func (t *table) measureColumns() (widths []int, total int) {
	const lastTextWidth = 24 // the width reserved for text in the last column
	last := len(t.isNumber) - 1
	widths = make([]int, last+1)
	for i, isNumber := range t.isNumber {
		for _, row := range t.rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
		if !isNumber && i == last {
			widths[i] = min(widths[i], lastTextWidth)
		}
		total += widths[i]
	}
	return widths, total + 2*last
}

// fitColumns returns the column widths and gap that fit within limit. A limit of 0 means unlimited.
func (t *table) fitColumns(limit int) (widths []int, gap int) {
	widths, total := t.measureColumns()
	last := len(widths) - 1
	switch {
	case limit == 0 || total <= limit:
		return widths, 2
	case total-last <= limit:
		return widths, 1
	}
	spare := make([]int, last+1) // how much each column can shrink
	for i, isNumber := range t.isNumber[:last] {
		if !isNumber {
			spare[i] = widths[i] - len(t.rows[0][i])
		}
	}
	for range total - limit {
		i := slices.Index(spare, slices.Max(spare))
		if spare[i] == 0 {
			return widths, 1
		}
		spare[i]--
		widths[i]--
	}
	return widths, 2
}

func (t *table) formatRow(cells []string, widths []int, gap, limit int) string {
	var above, line string
	column := 0 // where the current column starts
	for i, cell := range cells {
		used := utf8.RuneCountInString(line)
		start := column
		if t.isNumber[i] {
			start += widths[i] - utf8.RuneCountInString(cell)
		}
		if i > 0 && start < used+gap {
			above = above + line + "\n"
			line = ""
			used = 0
		}
		line += strings.Repeat(" ", start-used) + cell
		column += widths[i] + gap
	}
	line = strings.TrimRight(line, " ")
	if !t.isNumber[len(cells)-1] {
		line = cutText(line, limit)
	}
	return above + line
}
