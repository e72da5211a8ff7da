package records

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The first row of a table is not always its header. A spreadsheet may have a title above it, and a wrong guess would
// store events with useless names. This file finds the header:
//
//	Orders of March           a title: it fills one of three columns
//	id,customer,total         the header
//	1041,ann,12.50

var (
	// dataCell matches a number or a date, which are no names of columns. A year may be one.
	dataCell = regexp.MustCompile(`^[+-]?\d[\d.,]*$|^\d{4}-\d\d-\d\d|^\d\d?[./]\d\d?[./]\d{4}`)
	year     = regexp.MustCompile(`^(19|20)\d\d$`)
	noValue  = regexp.MustCompile(`(?i)^(|-|\?|n/?a|nan|null|none|\\N)$`)
	// directive matches the first cell of a line that Excel or PowerShell has above the header.
	directive = regexp.MustCompile(`^sep=$|^#TYPE `)
)

// skipTitle removes the rows above the header from the sample. The header is the first row that fills more than half of the columns.
// If that is in doubt, it returns an error and its line.
func (t *table) skipTitle() (line int, err error) {
	width := len(t.sample[len(t.sample)-1].cells)
	isComment := func(r row) bool {
		isDirective := r.line == 1 && len(t.sample) > 1 && directive.MatchString(r.cells[0])
		return isDirective || strings.HasPrefix(r.cells[0], "#") && len(r.cells) != width
	}
	columns := 0
	for _, r := range t.sample {
		if !isComment(r) {
			columns = max(columns, r.countFilled())
		}
	}
	at := slices.IndexFunc(t.sample, func(r row) bool {
		return !isComment(r) && (2*r.countFilled() > columns || isIndexHeader(r, columns))
	})
	header := t.sample[at]
	below := t.sample[at+1:]
	for _, cell := range header.cells {
		if dataCell.MatchString(cell) && !year.MatchString(cell) {
			return header.line, fmt.Errorf("a CSV file needs a header, and %q does not look like the name of a column; add a header, or name its line with --header-line", cell)
		}
	}
	if len(below) > 0 && (looksLikeNames(below[0], below[1:]) || columns == 1 && mayBeTitle(header, below[0])) {
		return below[0].line, fmt.Errorf("both line %d and this line look like the header of this CSV; remove a title or a row of units, or name the header with --header-line", header.line)
	}
	if at > 0 {
		t.reader.addNote("The header is in line %d. Everything above it was skipped.", header.line)
	}
	t.sample = t.sample[at:]
	return 0, nil
}

// mayBeTitle is for a table with one column, where a title is as wide as the header.
func mayBeTitle(r, next row) bool {
	return next.line > r.line+1 || strings.HasPrefix(r.cells[0], "#")
}

// isIndexHeader reports whether the row names all columns but the first.
func isIndexHeader(r row, columns int) bool {
	return len(r.cells) == columns && r.cells[0] == "" && r.countFilled() == columns-1
}

// looksLikeNames reports whether a row has no digit, but a word in a column that has numbers in all later rows.
func looksLikeNames(r row, later []row) bool {
	if len(later) < 2 || slices.ContainsFunc(r.cells, func(cell string) bool { return strings.ContainsAny(cell, "0123456789") }) {
		return false
	}
	for i, cell := range r.cells {
		isWord := !noValue.MatchString(cell) || cell != "" && r.cells[0] == ""
		if isWord && hasNumbers(later, i) {
			return true
		}
	}
	return false
}

// hasNumbers reports whether the column has a number in each of the rows.
func hasNumbers(rows []row, column int) bool {
	return len(rows) > 0 && !slices.ContainsFunc(rows, func(r row) bool {
		return column >= len(r.cells) || !withPoint.MatchString(r.cells[column]) && !withComma.MatchString(r.cells[column])
	})
}
