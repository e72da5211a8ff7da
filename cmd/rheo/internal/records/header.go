package records

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A table's first row is not always its header, because a spreadsheet may have a title above it. A wrong guess would
// store events with useless field names, so this file looks for the real header:
//
//	Orders of March           a title, which fills only one of three columns
//	id,customer,total         the header
//	1041,ann,12.50

var (
	// dataCell matches numbers and dates, which are unlikely column names. Years are the exception.
	dataCell = regexp.MustCompile(`^[+-]?\d[\d.,]*$|^\d{4}-\d\d-\d\d|^\d\d?[./]\d\d?[./]\d{4}`)
	year     = regexp.MustCompile(`^(19|20)\d\d$`)
	noValue  = regexp.MustCompile(`(?i)^(|-|\?|n/?a|nan|null|none|\\N)$`)
	// directive matches the extra line that Excel or PowerShell writes above the header.
	directive = regexp.MustCompile(`^sep=$|^#TYPE `)
)

// skipTitle drops the rows above the header from the sample. The header is the first row that fills more than half of
// the columns. If the choice is doubtful, skipTitle returns an error and the line to report it at.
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

// mayBeTitle recognizes a title in a single-column table, where counting filled cells doesn't help.
func mayBeTitle(r, next row) bool {
	return next.line > r.line+1 || strings.HasPrefix(r.cells[0], "#")
}

// isIndexHeader reports whether the row names every column except the first, like the header of a data frame.
func isIndexHeader(r row, columns int) bool {
	return len(r.cells) == columns && r.cells[0] == "" && r.countFilled() == columns-1
}

// looksLikeNames reports whether r looks like a header: it has no digits, and has a word in a column that is numeric in
// all later rows.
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

// hasNumbers reports whether the column is numeric in every row.
func hasNumbers(rows []row, column int) bool {
	return len(rows) > 0 && !slices.ContainsFunc(rows, func(r row) bool {
		return column >= len(r.cells) || !withPoint.MatchString(r.cells[column]) && !withComma.MatchString(r.cells[column])
	})
}
