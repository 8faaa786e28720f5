//go:build long

package released_test

import (
	"fmt"
	"go/types"
	"reflect"
	"slices"
	"strings"

	"github.com/catga/catga-go/internal/releasetest"
)

// breakingChanges lists the differences between two versions of the same packages that can break a program.
//
// golang.org/x/exp/apidiff is not enough here, because it compares types from other packages by name only. Many public
// types are aliases of internal ones, whose fields and methods are part of the API while their names are not.
func breakingChanges(before, after []*types.Package) []string {
	d := &apiDiff{successors: map[*types.Named]*types.Named{}}
	for i, pkg := range before {
		for _, name := range pkg.Scope().Names() {
			if old := pkg.Scope().Lookup(name); old.Exported() {
				d.compareObjects(pkg.Name()+"."+name, old, after[i].Scope().Lookup(name))
			}
		}
	}
	d.compareImplementations()
	slices.Sort(d.changes)
	return slices.Compact(d.changes)
}

type apiDiff struct {
	// successors maps each named type of this module that the old API exposes to the type that has taken its place.
	successors map[*types.Named]*types.Named
	changes    []string
}

func (d *apiDiff) report(name, format string, args ...any) {
	d.changes = append(d.changes, name+": "+fmt.Sprintf(format, args...))
}

func (d *apiDiff) compareObjects(name string, old, now types.Object) {
	if now == nil {
		d.report(name, "removed")
	} else if reflect.TypeOf(old) != reflect.TypeOf(now) || !d.sameType(old.Type(), now.Type()) {
		d.report(name, "changed from %s to %s", old, now)
	} else if c, ok := old.(*types.Const); ok && c.Val().ExactString() != now.(*types.Const).Val().ExactString() {
		d.report(name, "changed from %s to %s", c.Val(), now.(*types.Const).Val())
	}
}

// sameType reports whether now can stand wherever old did. The first time that it meets a named type of this module,
// it compares that type's definition.
func (d *apiDiff) sameType(old, now types.Type) bool {
	old, now = types.Unalias(old), types.Unalias(now)
	if reflect.TypeOf(old) != reflect.TypeOf(now) {
		return false
	}
	switch old := old.(type) {
	case *types.Basic:
		return old.Kind() == now.(*types.Basic).Kind()
	case *types.TypeParam:
		return old.Index() == now.(*types.TypeParam).Index()
	case *types.Pointer:
		return d.sameType(old.Elem(), now.(*types.Pointer).Elem())
	case *types.Slice:
		return d.sameType(old.Elem(), now.(*types.Slice).Elem())
	case *types.Array:
		now := now.(*types.Array)
		return old.Len() == now.Len() && d.sameType(old.Elem(), now.Elem())
	case *types.Chan:
		now := now.(*types.Chan)
		return old.Dir() == now.Dir() && d.sameType(old.Elem(), now.Elem())
	case *types.Map:
		now := now.(*types.Map)
		return d.sameType(old.Key(), now.Key()) && d.sameType(old.Elem(), now.Elem())
	case *types.Signature:
		now := now.(*types.Signature)
		return old.Variadic() == now.Variadic() && d.sameConstraints(old.TypeParams(), now.TypeParams()) &&
			d.sameType(old.Params(), now.Params()) && d.sameType(old.Results(), now.Results())
	case *types.Tuple:
		return slices.EqualFunc(slices.Collect(old.Variables()), slices.Collect(now.(*types.Tuple).Variables()),
			func(a, b *types.Var) bool { return d.sameType(a.Type(), b.Type()) })
	case *types.Named:
		now := now.(*types.Named)
		return d.sameNamed(old.Origin(), now.Origin()) &&
			slices.EqualFunc(slices.Collect(old.TypeArgs().Types()), slices.Collect(now.TypeArgs().Types()), d.sameType)
	}
	return old.String() == now.String() // struct and interface literals, such as struct{} and any
}

func (d *apiDiff) sameConstraints(old, now *types.TypeParamList) bool {
	return slices.EqualFunc(slices.Collect(old.TypeParams()), slices.Collect(now.TypeParams()),
		func(a, b *types.TypeParam) bool { return d.sameType(a.Constraint(), b.Constraint()) })
}

func (d *apiDiff) sameNamed(old, now *types.Named) bool {
	if pkg := old.Obj().Pkg(); pkg == nil || !strings.HasPrefix(pkg.Path(), releasetest.Module+"/") {
		return old.String() == now.String()
	}
	if successor, ok := d.successors[old]; ok {
		return successor == now
	}
	d.successors[old] = now
	d.compareDefinitions(old, now)
	return true
}

func (d *apiDiff) compareDefinitions(old, now *types.Named) {
	name := typeName(old)
	if !d.sameConstraints(old.TypeParams(), now.TypeParams()) {
		d.report(name, "type parameters changed")
	}
	if types.Comparable(old) && !types.Comparable(now) {
		d.report(name, "no longer comparable")
	}
	switch under := old.Underlying(); {
	case reflect.TypeOf(under) != reflect.TypeOf(now.Underlying()):
		d.report(name, "changed from %s to %s", under, now.Underlying())
	case types.IsInterface(old):
		// Programs can implement an interface unless it has an unexported method.
		methods := slices.Collect(under.(*types.Interface).Methods())
		sealed := slices.ContainsFunc(methods, func(m *types.Func) bool { return !m.Exported() })
		if !sealed && now.Underlying().(*types.Interface).NumMethods() > len(methods) {
			d.report(name, "has a new method")
		}
	case isStruct(old):
		newFields := exportedFields(now)
		for fieldName, field := range exportedFields(old) {
			successor, ok := newFields[fieldName]
			d.compareObjects(name+"."+fieldName, field.object, successor.object)
			if ok && field.jsonTag != successor.jsonTag {
				d.report(name+"."+fieldName, "JSON tag changed from %q to %q", field.jsonTag, successor.jsonTag)
			}
		}
	case !d.sameType(under, now.Underlying()):
		d.report(name, "changed from %s to %s", under, now.Underlying())
	}
	d.compareMethods(name, old, now)
	d.compareMethods(name, types.NewPointer(old), types.NewPointer(now))
}

func (d *apiDiff) compareMethods(name string, old, now types.Type) {
	newMethods := types.NewMethodSet(now)
	for selection := range types.NewMethodSet(old).Methods() {
		method := selection.Obj()
		if !method.Exported() {
			continue
		}
		if successor := newMethods.Lookup(nil, method.Name()); successor == nil {
			d.report(name+"."+method.Name(), "removed")
		} else {
			d.compareObjects(name+"."+method.Name(), method, successor.Obj())
		}
	}
}

// compareImplementations checks that each type still implements the interfaces that it did. For sealed interfaces, such
// as the option types, that does not follow from the exported methods.
func (d *apiDiff) compareImplementations() {
	for oldIface, newIface := range d.successors {
		for old, now := range d.successors {
			if !types.IsInterface(oldIface) || oldIface.TypeParams().Len()+old.TypeParams().Len() > 0 {
				continue
			}
			if types.AssignableTo(old, oldIface) && !types.AssignableTo(now, newIface) ||
				types.AssignableTo(types.NewPointer(old), oldIface) && !types.AssignableTo(types.NewPointer(now), newIface) {
				d.report(typeName(old), "no longer implements %s", typeName(oldIface))
			}
		}
	}
}

type structField struct {
	object  types.Object
	jsonTag string
}

// exportedFields returns the exported fields of a struct type by name, including the promoted ones.
func exportedFields(t types.Type) map[string]structField {
	fields := map[string]structField{}
	s := t.Underlying().(*types.Struct)
	for i := range s.NumFields() {
		field := s.Field(i)
		if field.Exported() {
			fields[field.Name()] = structField{field, reflect.StructTag(s.Tag(i)).Get("json")}
		}
		embedded := field.Type()
		if pointer, ok := embedded.(*types.Pointer); ok {
			embedded = pointer.Elem()
		}
		if field.Embedded() && isStruct(embedded) {
			for name, promoted := range exportedFields(embedded) {
				if _, shadowed := fields[name]; !shadowed {
					fields[name] = promoted
				}
			}
		}
	}
	return fields
}

func isStruct(t types.Type) bool {
	_, ok := t.Underlying().(*types.Struct)
	return ok
}

func typeName(t *types.Named) string { return t.Obj().Pkg().Name() + "." + t.Obj().Name() }
