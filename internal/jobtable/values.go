package jobtable

// valueSink receives the values of a row, one column after the other.
type valueSink interface {
	addText(string)
	addPrivate(string)
	addNumber(int64)
	addFlag(bool)
	addNull()
}

// valueList collects the arguments of a statement for one row.
type valueList []any

func (l *valueList) addText(value string)    { *l = append(*l, value) }
func (l *valueList) addPrivate(value string) { *l = append(*l, Private(value)) }
func (l *valueList) addNumber(value int64)   { *l = append(*l, value) }
func (l *valueList) addFlag(value bool)      { *l = append(*l, value) }
func (l *valueList) addNull()                { *l = append(*l, nil) }

// valueArrays collects the values of many rows as one array for each column, which only pgx can send.
type valueArrays struct {
	rows    int
	row     int // the one being added
	column  int
	columns []valueArray
}

// valueArray uses one of its slices, or none if all its values are null.
type valueArray struct {
	texts   []string
	numbers []int64
	flags   []bool
	isNull  []bool // nil if no value is
}

func (a *valueArrays) beginRow(row int) {
	a.row = row
	a.column = 0
}

func (a *valueArrays) nextColumn() *valueArray {
	if a.column == len(a.columns) {
		a.columns = append(a.columns, valueArray{})
	}
	a.column++
	return &a.columns[a.column-1]
}

func setValue[T any](a *valueArrays, array *[]T, value T) {
	if *array == nil {
		*array = make([]T, a.rows)
	}
	(*array)[a.row] = value
}

func (a *valueArrays) addText(value string)    { setValue(a, &a.nextColumn().texts, value) }
func (a *valueArrays) addPrivate(value string) { a.addText(value) }
func (a *valueArrays) addNumber(value int64)   { setValue(a, &a.nextColumn().numbers, value) }
func (a *valueArrays) addFlag(value bool)      { setValue(a, &a.nextColumn().flags, value) }
func (a *valueArrays) addNull()                { setValue(a, &a.nextColumn().isNull, true) }

// listArgs returns a null for a column of nulls, which unnest pads to the length of the others.
func (a *valueArrays) listArgs() []any {
	args := make([]any, len(a.columns))
	for i, c := range a.columns {
		switch {
		case c.texts != nil:
			args[i] = withNulls(c.texts, c.isNull)
		case c.numbers != nil:
			args[i] = withNulls(c.numbers, c.isNull)
		case c.flags != nil:
			args[i] = withNulls(c.flags, c.isNull)
		}
	}
	return args
}

func withNulls[T any](values []T, isNull []bool) any {
	if isNull == nil {
		return values
	}
	pointers := make([]*T, len(values))
	for i := range values {
		if !isNull[i] {
			pointers[i] = &values[i]
		}
	}
	return pointers
}
