package dashboard

import (
	"encoding/json"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file formats payloads without parsing them and stops at a limit, so that showing a large payload costs no more
// than showing a small one.

// formatJSON indents a valid JSON document, stopping after about limit bytes of output. json.Indent would format the
// whole document, and could make a deeply nested payload a thousand times longer.
func formatJSON(document []byte, limit int) (text string, complete bool) {
	p := jsonPrinter{}
	return p.print(document, limit)
}

// summarizeJSON returns the start of a document on one line, without the outer braces.
func summarizeJSON(document []byte) string {
	const most = 160
	p := jsonPrinter{oneLine: true}
	text, complete := p.print(document, 4*most)
	if fields, isObject := strings.CutPrefix(text, "{"); isObject {
		text = fields
		if complete {
			text = strings.TrimSuffix(text, "}")
		}
	}
	return shorten(text, most)
}

type jsonPrinter struct {
	strings.Builder
	oneLine bool
	depth   int
	isEmpty bool // nothing has followed the last opening bracket
	inText  bool
	escaped bool // the previous byte was a backslash inside a string
}

func (p *jsonPrinter) print(document []byte, limit int) (text string, complete bool) {
	for i := 0; i < len(document); i++ {
		c := document[i]
		if p.Len() >= limit {
			return strings.ToValidUTF8(p.String(), ""), false
		}
		if p.inText && !p.escaped && c == '\\' {
			if r, length := decodeEscape(document[i:]); isVisible(r) {
				p.WriteRune(r)
				i += length - 1
				continue
			}
		}
		if p.inText {
			p.WriteByte(c)
			p.inText = p.escaped || c != '"'
			p.escaped = c == '\\' && !p.escaped
			continue
		}
		p.printOutsideText(c)
	}
	return p.String(), true
}

// unicodeEscape matches a surrogate pair, or else a single escape.
var unicodeEscape = regexp.MustCompile(`^(?:\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\u.{4}|\\/)`)

// decodeEscape decodes an escape such as \u00fc at the start of text. It returns 0 for an escape such as \n.
func decodeEscape(text []byte) (r rune, length int) {
	const longest = len(`\ud83d\ude00`)
	escape := unicodeEscape.Find(text[:min(len(text), longest)])
	var decoded string
	if escape == nil || json.Unmarshal([]byte(`"`+string(escape)+`"`), &decoded) != nil {
		return 0, 0
	}
	r, _ = utf8.DecodeRuneInString(decoded)
	return r, len(escape)
}

// isVisible reports whether a character can be shown in a JSON string without hiding or faking anything.
func isVisible(r rune) bool {
	const blankBraille = '\u2800'
	return unicode.IsPrint(r) && r != '"' && r != '\\' && r != utf8.RuneError && r != blankBraille &&
		!unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector)
}

func (p *jsonPrinter) printOutsideText(c byte) {
	switch c {
	case ' ', '\n', '\t', '\r':
		return
	case '}', ']':
		p.depth--
		if !p.isEmpty {
			p.startLine()
		}
		p.isEmpty = false
		p.WriteByte(c)
		return
	}
	if p.isEmpty {
		p.startLine()
		p.isEmpty = false
	}
	p.WriteByte(c)
	switch c {
	case '{', '[':
		p.depth++
		p.isEmpty = true
	case ',':
		if p.oneLine {
			p.WriteByte(' ')
		}
		p.startLine()
	case ':':
		p.WriteByte(' ')
	case '"':
		p.inText = true
	}
}

func (p *jsonPrinter) startLine() {
	const deepest = 20
	if !p.oneLine {
		p.WriteString("\n" + strings.Repeat("  ", min(p.depth, deepest)))
	}
}
