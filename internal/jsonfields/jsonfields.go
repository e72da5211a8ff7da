// Package jsonfields finds the fields of a JSON document that a decoder ignores. If you rename "total" to "amount" in a
// struct, {"id":"o-1","total":12} still decodes without an error; this package reports that "total" is lost.
//
// The package works with any decoder, because it knows nothing about structs and needs only a function that decodes a
// document and re-encodes the result. A field that survives this round trip was evidently read. A missing field may
// have been read too, and then omitted as empty or spelled differently. To find out, the package sets the field to a
// value that hardly any type accepts. If that makes no difference, the decoder ignores the field.
//
// A field that survives with a different value was changed by the decoder, as when a float64 rounds an ID.
package jsonfields

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// Finder finds the fields that one decoder ignores. It is not safe for concurrent use.
type Finder struct {
	rewrite   func(document []byte) ([]byte, error)
	isIgnored map[string]bool // caches the result for each path that has been tested
}

// maxRemembered bounds the size of Finder.isIgnored, because map keys in a document can produce any number of paths.
const maxRemembered = 10_000

// NewFinder returns a finder for rewrite, which must decode a document and re-encode the result.
func NewFinder(rewrite func(document []byte) ([]byte, error)) *Finder {
	return &Finder{rewrite: rewrite, isIgnored: make(map[string]bool)}
}

// Losses lists what a decoder loses from one document. Paths look like "customer.name", with "*" for an array element,
// as in "items.*.price". A dot within a name is escaped with a backslash.
type Losses struct {
	Ignored []string // the paths of the ignored fields, sorted
	Changed []Change // sorted by path
}

// Find returns what the decoder loses from a document.
func (f *Finder) Find(document []byte) (Losses, error) {
	rewritten, err := f.rewrite(document)
	if err != nil || bytes.Equal(document, rewritten) {
		return Losses{}, err
	}
	s := search{finder: f}
	s.document, err = parse(document)
	if err != nil {
		return Losses{}, err
	}
	kept, err := parse(rewritten)
	if err != nil {
		return Losses{}, err
	}
	s.searchValue("", s.document, kept)
	slices.Sort(s.ignored)
	slices.SortFunc(s.changed, func(a, b Change) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.How, b.How)) })
	return Losses{Ignored: slices.Compact(s.ignored), Changed: slices.Compact(s.changed)}, nil
}

func parse(document []byte) (value any, err error) {
	decoder := json.NewDecoder(bytes.NewReader(document))
	decoder.UseNumber()
	err = decoder.Decode(&value)
	return value, err
}

type search struct {
	finder   *Finder
	document any
	ignored  []string
	changed  []Change
}

// searchValue collects the losses in value. The argument kept is the same value after re-encoding, or nil. The prefix
// is empty or ends with a dot.
func (s *search) searchValue(prefix string, value, kept any) {
	if how := describeChange(value, kept); how != "" {
		s.changed = append(s.changed, Change{Path: strings.TrimSuffix(prefix, "."), How: how})
	}
	switch value := value.(type) {
	case map[string]any:
		keptFields, _ := kept.(map[string]any)
		for name, field := range value {
			path := prefix + strings.ReplaceAll(name, ".", `\.`)
			keptField, isKept := keptFields[name]
			if !isKept && s.isIgnored(path, value, name) {
				s.ignored = append(s.ignored, path)
				continue
			}
			if !isKept {
				keptField = findRespelled(keptFields, value, name)
			}
			s.searchValue(path+".", field, keptField)
		}
	case []any:
		keptElements, _ := kept.([]any)
		for i, element := range value {
			var keptElement any
			if i < len(keptElements) {
				keptElement = keptElements[i]
			}
			// Skip truncated elements, since describeChange has already reported the truncation.
			if i < len(keptElements) || len(keptElements) == 0 {
				s.searchValue(prefix+"*.", element, keptElement)
			}
		}
	}
}

// isIgnored tests whether the decoder ignores a field, by changing the field's value and comparing the results.
func (s *search) isIgnored(path string, object map[string]any, name string) bool {
	if isIgnored, ok := s.finder.isIgnored[path]; ok {
		return isIgnored
	}
	before, errBefore := s.rewriteDocument()
	original := object[name]
	object[name] = json.RawMessage(`[[true,"?"]]`)
	after, errAfter := s.rewriteDocument()
	object[name] = original

	isIgnored := errBefore == nil && errAfter == nil && bytes.Equal(before, after)
	if len(s.finder.isIgnored) < maxRemembered {
		s.finder.isIgnored[path] = isIgnored
	}
	return isIgnored
}

func (s *search) rewriteDocument() ([]byte, error) {
	document, err := json.Marshal(s.document)
	if err != nil {
		return nil, err
	}
	return s.finder.rewrite(document)
}
