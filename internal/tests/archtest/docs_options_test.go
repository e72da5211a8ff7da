package archtest

import (
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The tables in docs/options.md are generated from the field comments, so that each option is described only once. The
// comment "Timeout limits each request. Default: 30s." becomes the row
//
//	| `Timeout` | 30s | Limits each request. |
//
// Only a comment's first paragraph is used. The page's headings and prose are edited in the page itself. A struct gets a
// table if the page has a heading with its name. Every other struct gets a row in the index, which names its fields and
// links to their comments.

const (
	optionsPage    = "docs/options.md"
	optionsCommand = "go test ./internal/tests/archtest -run TestDocs/options -update-options"
)

var updateOptions = flag.Bool("update-options", false, "regenerate the tables in "+optionsPage)

var (
	optionsSection  = regexp.MustCompile(`(?m)^### .*\n(?:[^#\n].*\n|\n)*`)
	tableRows       = regexp.MustCompile(`(?m)(?:^\|.*\n)+`)
	optionsIndex    = regexp.MustCompile(`(?m)^\| Struct \| Options \|\n(?:\|.*\n)+`)
	defaultSentence = regexp.MustCompile(` (?:Default: (.+?)|(Optional|Required))\.( |$)`)
	// codeInComment matches a doc link, a string or a name in camel case.
	codeInComment = regexp.MustCompile(`\[[\w.]+\](?:\.\w+)?|"[^"]*"|\b[A-Z][a-z]+[A-Z]\w*`)
)

// optionStruct is an exported struct whose name ends in Options or Config.
type optionStruct struct {
	file   string
	fields []*ast.Field
}

// checkOptions checks that the page has the current table or index row for each struct of options.
func (d *docs) checkOptions(t *testing.T) {
	structs := d.listOptionStructs()
	tables := d.renderOptionTables(t, structs)
	page := optionsSection.ReplaceAllStringFunc(d.readFile(t, optionsPage), func(section string) string {
		name, _, _ := strings.Cut(strings.TrimPrefix(section, "### "), "\n")
		table, ok := tables[name]
		if !ok {
			t.Fatalf("%s has a section for %s, which does not exist", optionsPage, name)
		}
		delete(structs, name)
		intro := strings.TrimSpace(tableRows.ReplaceAllString(section, ""))
		current := intro + "\n\n" + table + "\n"
		if current != section && !*updateOptions {
			t.Errorf("%s differs from the field comments of %s. To regenerate it, run:\n%s", optionsPage, name, optionsCommand)
		}
		return current
	})
	index := renderOptionIndex(structs)
	if optionsIndex.FindString(page) != index && !*updateOptions {
		t.Errorf("the index in %s differs from the structs. To regenerate it, run:\n%s", optionsPage, optionsCommand)
	}
	page = optionsIndex.ReplaceAllLiteralString(page, index)
	if *updateOptions && !t.Failed() {
		if err := os.WriteFile(filepath.Join(d.root, optionsPage), []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// renderOptionIndex returns a Markdown table with a row for each struct.
func renderOptionIndex(structs map[string]optionStruct) string {
	rows := []string{"| Struct | Options |", "| --- | --- |"}
	for _, name := range slices.Sorted(maps.Keys(structs)) {
		var options []string
		for _, field := range structs[name].fields {
			for _, option := range field.Names {
				if option.IsExported() {
					options = append(options, "`"+option.Name+"`")
				}
			}
		}
		rows = append(rows, fmt.Sprintf("| [%s](../%s) | %s |", name, structs[name].file, strings.Join(options, ", ")))
	}
	return strings.Join(rows, "\n") + "\n"
}

// renderOptionTables returns a Markdown table for each struct of options, under a name such as "rheo.GroupConfig".
// It also renders the tables that the page leaves out, to check that every comment states its default.
func (d *docs) renderOptionTables(t *testing.T, structs map[string]optionStruct) map[string]string {
	t.Helper()
	apiNames := slices.Concat(slices.Collect(maps.Values(d.listNames()))...)
	tables := map[string]string{}
	for name, s := range structs {
		rows := []string{"| Option | Default | Description |", "| --- | --- | --- |"}
		for _, field := range s.fields {
			for _, option := range field.Names {
				if !option.IsExported() {
					continue
				}
				row, err := renderOption(option.Name, types.ExprString(field.Type), field.Doc.Text(), apiNames)
				if err != nil {
					t.Errorf("%s.%s: %v", name, option, err)
				}
				rows = append(rows, row)
			}
		}
		tables[name] = strings.Join(rows, "\n") + "\n"
	}
	return tables
}

func (d *docs) listOptionStructs() map[string]optionStruct {
	structs := map[string]optionStruct{}
	for _, source := range d.listLibrary() {
		if _, l := layerOf(path.Dir(source.Path)); l == suite || l == kit || l == ledger {
			continue // only for people who write stores
		}
		for n := range ast.Preorder(source.Syntax) {
			spec, ok := n.(*ast.TypeSpec)
			if !ok || len(listFields(spec)) == 0 {
				continue
			}
			if name := spec.Name.Name; strings.HasSuffix(name, "Options") || strings.HasSuffix(name, "Config") {
				structs[source.Syntax.Name.Name+"."+name] = optionStruct{file: source.Path, fields: listFields(spec)}
			}
		}
	}
	return structs
}

func renderOption(name, goType, comment string, apiNames []string) (string, error) {
	paragraph, _, _ := strings.Cut(comment, "\n\n")
	text, ok := strings.CutPrefix(strings.Join(strings.Fields(paragraph), " "), name+" ")
	if !ok {
		return "", errors.New("the field needs a comment that starts with its name")
	}
	text = strings.TrimPrefix(strings.TrimPrefix(text, "is "), "are ")
	text = formatComment(strings.ToUpper(text[:1])+text[1:], apiNames)

	var value string
	switch match := defaultSentence.FindStringSubmatch(text); {
	case match == nil && goType == "bool":
		value = "false"
	case match == nil:
		return "", errors.New(`the comment needs "Default: VALUE.", "Optional." or "Required." in its first paragraph`)
	case match[2] == "Optional":
		value = "none"
	case match[2] == "Required":
		value = "none (required)"
	default:
		value = match[1]
	}
	return fmt.Sprintf("| `%s` | %s | %s |", name, value, defaultSentence.ReplaceAllString(text, "$3")), nil
}

// formatComment turns a comment into the Markdown for a table cell. It needs the API's names to tell an option such as
// MaxAge from a word such as MongoDB.
func formatComment(text string, apiNames []string) string {
	text = codeInComment.ReplaceAllStringFunc(text, func(code string) string {
		switch {
		case code[0] == '[':
			return "`" + strings.Replace(code[1:], "]", "", 1) + "`"
		case code[0] == '"' || slices.Contains(apiNames, code):
			return "`" + code + "`"
		}
		return code
	})
	return strings.ReplaceAll(text, "|", `\|`)
}

func TestRenderOption(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ goType, comment, want string }{
		{"int", "X is the limit. Default:\n1.5s. Raise it.\n\nA rare case.\n", "| `X` | 1.5s | The limit. Raise it. |"},
		{"bool", "X ignores MaxAge on MongoDB.", "| `X` | false | Ignores `MaxAge` on MongoDB. |"},
		{"string", `X is like [Options].Y. Default: "a.b|c".`, "| `X` | `\"a.b\\|c\"` | Like `Options.Y`. |"},
		{"[]int", "X are added. Optional.", "| `X` | none | Added. |"},
		{"string", "X names it. Required.", "| `X` | none (required) | Names it. |"},
		{"int", "X is the limit.\n\nIt is low. Default: 1.", ""},
		{"bool", "Turns it on.", ""},
	} {
		got, err := renderOption("X", c.goType, c.comment, []string{"MaxAge"})
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%q gives %q and the error %v, want %q", c.comment, got, err, c.want)
		}
	}
}
