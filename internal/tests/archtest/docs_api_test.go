package archtest

import (
	"go/ast"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// listLibrary returns the files of the packages that users import.
func (d *docs) listLibrary() []sourceFile {
	return slices.DeleteFunc(slices.Clone(d.sources), func(s sourceFile) bool {
		_, l := layerOf(path.Dir(s.Path))
		return s.Test || slices.Contains([]layer{internal, harness, command, example, bench}, l)
	})
}

// listNames returns the names that each package declares, and the fields and methods of each type.
func (d *docs) listNames() map[string][]string {
	names := map[string][]string{}
	add := func(owner string, idents ...*ast.Ident) {
		for _, ident := range idents {
			names[owner] = append(names[owner], ident.Name)
		}
	}
	for _, source := range d.listLibrary() {
		pkg := source.Syntax.Name.Name
		ast.Inspect(source.Syntax, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv == nil {
					add(pkg, n.Name)
				} else if receiver := strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*"); ast.IsExported(receiver) {
					add(receiver, n.Name)
				}
				return false
			case *ast.ValueSpec:
				add(pkg, n.Names...)
			case *ast.TypeSpec:
				add(pkg, n.Name)
				for _, field := range listFields(n) {
					add(n.Name.Name, field.Names...)
				}
			}
			return true
		})
	}
	names["Delivery"] = append(names["Delivery"], names["Event"]...)
	return names
}

// listFields returns the fields of an exported struct, or the methods of an exported interface.
func listFields(spec *ast.TypeSpec) []*ast.Field {
	if spec.Name.IsExported() {
		switch t := spec.Type.(type) {
		case *ast.StructType:
			return t.Fields.List
		case *ast.InterfaceType:
			return t.Methods.List
		}
	}
	return nil
}

// checkNames checks names in the prose, such as `pgstore.SQLTx` and `Group.Replay`.
func (d *docs) checkNames(t *testing.T) {
	names := d.listNames()
	delete(names, "store") // pages use it as a variable, too
	qualified := regexp.MustCompile(`^[*&]?(\w+)\.([A-Z]\w*)`)
	for _, page := range d.pages {
		for _, span := range page.Spans() {
			if m := qualified.FindStringSubmatch(span); len(m) > 2 && names[m[1]] != nil && !slices.Contains(names[m[1]], m[2]) {
				t.Errorf("%s names %s, which does not exist; if it belongs to another library, begin it with its package", page.Path, m[0])
			}
		}
	}
}

// runtimePackages are internal, but users see their messages.
var runtimePackages = []string{"internal/consumer", "internal/consumer/lease", "internal/errkind", "internal/dbpool", "internal/writelock"}

// checkMessages checks that people can still get the error messages that the guide explains.
func (d *docs) checkMessages(t *testing.T) {
	var literals []string
	sources := d.listLibrary()
	for _, source := range d.sources {
		if !source.Test && inOne(path.Dir(source.Path), runtimePackages) {
			sources = append(sources, source)
		}
	}
	for _, source := range sources {
		for n := range ast.Preorder(source.Syntax) {
			if literal, ok := n.(*ast.BasicLit); ok {
				literals = append(literals, literal.Value)
			}
		}
	}
	table := d.readFile(t, "docs/reference/errors.md")
	messages := findAll("`([^`]+)`", strings.Join(findAll(`(?m)^\|([^|]+)`, table), ""))
	if len(messages) == 0 {
		t.Error("docs/reference/errors.md has no table of error messages")
	}
	for _, message := range messages {
		if !slices.ContainsFunc(literals, func(l string) bool { return strings.Contains(l, message) }) {
			t.Errorf("docs/reference/errors.md explains the message %q, which the code no longer has", message)
		}
	}
}
