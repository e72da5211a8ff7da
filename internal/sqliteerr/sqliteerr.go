// Package sqliteerr reads SQLite's result code from the error of any driver.
package sqliteerr

import (
	"errors"
	"reflect"
)

// The result codes that concern locks: https://www.sqlite.org/rescode.html
const (
	codeBusy     = 5
	codeLocked   = 6
	codeProtocol = 15

	// codeBusySnapshot is an extended code: a transaction that has read can no longer write, however long it waits.
	codeBusySnapshot = codeBusy | 2<<8
)

// IsLocked reports whether a statement failed because another connection holds a lock, and can succeed later.
func IsLocked(err error) bool {
	code, known := Code(err)
	if !known || code == codeBusySnapshot {
		return false
	}
	code &= 0xff
	return code == codeBusy || code == codeLocked || code == codeProtocol
}

// Code returns SQLite's result code of a driver's error. It is the extended code if the driver has it.
//
// The drivers have different types for their errors, and this package imports none of them. modernc.org/sqlite has a method
// Code, ncruces/go-sqlite3 has methods Code and ExtendedCode that return types of their own, and mattn/go-sqlite3 has fields
// with these names.
func Code(err error) (code int, known bool) {
	var withCode interface{ Code() int }
	if errors.As(err, &withCode) {
		return withCode.Code(), true
	}
	for ; err != nil; err = causeOf(err) {
		value := reflect.ValueOf(err)
		for _, name := range []string{"ExtendedCode", "Code"} {
			if code, ok := integerOf(value.MethodByName(name)); ok {
				return code, true
			}
			if fields := reflect.Indirect(value); fields.Kind() == reflect.Struct {
				if code, ok := integerOf(fields.FieldByName(name)); ok && code != 0 {
					return code, true
				}
			}
		}
	}
	return 0, false
}

// causeOf is like [errors.Unwrap], but also knows the errors of sqlitestore, which wrap their kind and then their cause.
func causeOf(err error) error {
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		wrapped := several.Unwrap()
		return wrapped[len(wrapped)-1]
	}
	return errors.Unwrap(err)
}

// integerOf returns the value of an integer, or the integer that a method returns.
func integerOf(v reflect.Value) (value int, ok bool) {
	if v.IsValid() && v.Kind() == reflect.Func && v.Type().NumIn() == 0 && v.Type().NumOut() == 1 {
		v = v.Call(nil)[0]
	}
	switch {
	case !v.IsValid():
		return 0, false
	case v.CanInt():
		return int(v.Int()), true
	case v.CanUint():
		return int(v.Uint()), true
	}
	return 0, false
}
