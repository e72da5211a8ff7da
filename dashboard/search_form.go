package dashboard

import (
	"net/http"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
)

// A mistake in a search is shown next to its field, so that the user can correct it without typing the rest again. The
// templates in search.html find the mistakes themselves. A page only has to skip its reads if checkSearch fails.

// checkSearch reports whether a search is valid, and otherwise sets the page's status.
func (v *view) checkSearch(s *search) bool {
	isValid := s.IsValid()
	if !isValid {
		v.status = http.StatusBadRequest
	}
	return isValid
}

func (s *search) IsValid() bool {
	for name := range s.fields() {
		if s.Field(name, "", "").Mistake != "" {
			return false
		}
	}
	return !slices.ContainsFunc(s.Rows(), func(row conditionRow) bool { return row.Wrong != "" })
}

type formField struct {
	Name, Label, Placeholder, Value, Mistake string
	List                                     string // the ID of the suggestions
}

// Field returns the text field that has this name in the URL.
func (s *search) Field(name, label, placeholder string) formField {
	f := formField{Name: name, Label: label, Placeholder: placeholder, Value: s.fields()[name]}
	switch name {
	case "type", "key":
		f.Mistake = explainMistake(checkText(name, f.Value))
	case "since", "before", "failed-since", "failed-before":
		_, err := parseTime(f.Value)
		f.Mistake = explainMistake(err)
	}
	return f
}

type conditionRow struct {
	condition
	Wrong   string // the name of the input with the mistake
	Mistake string
}

// Rows returns the conditions plus an empty row, so that users can add a condition without JavaScript.
func (s *search) Rows() (rows []conditionRow) {
	for _, c := range s.Conditions {
		_, wrong, err := c.parse()
		rows = append(rows, conditionRow{c, wrong, explainMistake(err)})
	}
	return append(rows, conditionRow{condition: condition{Op: "="}})
}

func (*search) Operators() []string { return operators }

// checkText refuses a type or key that no event can have, and that some databases would answer with an error.
func checkText(field, text string) error {
	return checkCondition(rheo.Condition{Field: field, Op: "=", Value: text})
}

func checkCondition(c rheo.Condition) error {
	_, err := (&rheo.Filter{Where: []rheo.Condition{c}}).Matcher()
	return err
}

// explainMistake returns an error's text without its kind, or "" for nil.
func explainMistake(err error) string {
	const most = 300 // the error may quote the input
	if err == nil {
		return ""
	}
	return shorten(strings.TrimPrefix(err.Error(), rheo.ErrInvalid.Error()+": "), most)
}
