package changes

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// This file describes a change of settings as text, such as "MaxAge from 7d to 30d", which package settings stores. Two
// values that are formatted alike count as equal.

// Setting is a configuration field with its old and new value, formatted for display.
type Setting struct {
	Name, Old, New string
}

// List returns the fields in which two configurations differ. It examines every field of the struct C, so a new setting
// needs no code here.
func List[C any](before, after C) []Setting {
	return listFields(before, after, func(reflect.Value) bool { return true })
}

// ListWanted is like [List], but omits the fields that are zero in wanted, because a zero field keeps its stored value.
func ListWanted[C any](stored, wanted C) []Setting {
	return listFields(stored, wanted, func(value reflect.Value) bool { return !value.IsZero() })
}

// ListUnset returns the fields that are zero in wanted but whose stored value is not the default. In each result, Old
// is the default and New is the stored value.
func ListUnset[C any](defaults, stored, wanted C) []Setting {
	return slices.DeleteFunc(List(defaults, stored), func(s Setting) bool { return !reflect.ValueOf(wanted).FieldByName(s.Name).IsZero() })
}

func listFields[C any](before, after C, counts func(after reflect.Value) bool) []Setting {
	var list []Setting
	oldFields := reflect.ValueOf(before)
	newFields := reflect.ValueOf(after)
	for i := range newFields.NumField() {
		s := Setting{
			Name: newFields.Type().Field(i).Name,
			Old:  formatValue(oldFields.Field(i)),
			New:  formatValue(newFields.Field(i)),
		}
		if s.Old != s.New && counts(newFields.Field(i)) {
			list = append(list, s)
		}
	}
	return list
}

// UniteTypes returns a new, sorted list of the event types that are in any of the lists.
func UniteTypes(lists ...[]string) []string {
	types := slices.Concat(lists...)
	slices.Sort(types)
	return slices.Compact(types)
}

// SubtractTypes returns a new list of the types that are not in removed.
func SubtractTypes(types, removed []string) []string {
	sorted := UniteTypes(removed)
	return slices.DeleteFunc(slices.Clone(types), func(name string) bool {
		_, isRemoved := slices.BinarySearch(sorted, name)
		return isRemoved
	})
}

// formatValue shows both 0 and -1 as "none", since both mean that a limit is not set.
func formatValue(value reflect.Value) string {
	const none = "none"
	switch {
	case value.Kind() == reflect.Bool:
		return fmt.Sprint(value)
	case value.IsZero(), value.CanInt() && value.Int() < 0, value.CanFloat() && value.Float() < 0:
		return none
	case value.Type() == reflect.TypeFor[time.Duration]():
		return formatDuration(time.Duration(value.Int()))
	case value.Kind() == reflect.String:
		return value.String()
	case value.Type().Implements(reflect.TypeFor[fmt.Stringer]()):
		return fmt.Sprint(value)
	}
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value.Interface()); err != nil {
		return fmt.Sprint(value)
	}
	return strings.TrimSpace(text.String())
}

func formatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d%time.Minute == 0:
		return strings.TrimSuffix(d.String(), "0s")
	}
	return d.String()
}
