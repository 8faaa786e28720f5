package jsonshape

import "testing"

func TestCheck(t *testing.T) {
	const order = `{"By":"","OK":false,"Items":[{"N":0}],"Tags":{},"Any":null}`
	for _, c := range []struct{ value, example, want string }{
		{`"anything"`, ``, ``},
		{`9007199254740993e999`, `0`, ``},
		{`null`, order, ``},
		{`{"by":"ana","ok":true,"Items":[{"n":1},null],"Tags":{"a":1},"Any":[1]}`, order, ``},
		{`"yes"`, `false`, `the value must be true or false`},
		{`[1,"2"]`, `[0]`, `the value[1] must be a number`},
		{`true`, order, `the value must be an object`},
		{`{"Items":[{"N":"1"}]}`, order, `the field N must be a number`},
		{`{"Okay":true}`, order, `unknown field "Okay" (the fields are Any, By, Items, OK, Tags)`},
		{`{"By":2}`, order, `the field By must be a string`},
		{`{`, order, `the value is not valid JSON: unexpected EOF`},
	} {
		got, err := "", Check([]byte(c.value), c.example)
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s against %s: got %q, want %q", c.value, c.example, got, c.want)
		}
	}
}
