package yamlfile

import (
	"bytes"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"go.yaml.in/yaml/v3"
)

// Encode writes a struct so that Decode reads it back.
func (s Shape) Encode(v any) ([]byte, error) {
	n, err := s.encode(reflect.ValueOf(v), "")
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := e.Encode(n); err != nil {
		return nil, fmt.Errorf("write %T as YAML: %w", v, err)
	}
	return b.Bytes(), nil
}

func (s Shape) encode(v reflect.Value, tag reflect.StructTag) (*yaml.Node, error) {
	if text, ok := s.Texts[v.Type()]; ok {
		if written := text.Format(v.Interface(), tag); written != "" || v.Kind() != reflect.Slice {
			return &yaml.Node{Kind: yaml.ScalarNode, Value: written}, nil
		}
	}
	switch v.Kind() {
	case reflect.Pointer:
		return s.encode(v.Elem(), tag)
	case reflect.Struct:
		return s.encodeStruct(v)
	case reflect.Slice:
		n := &yaml.Node{Kind: yaml.SequenceNode}
		for i := range v.Len() {
			item, err := s.encode(v.Index(i), tag)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, item)
		}
		return n, nil
	default:
		return scalarNode(v)
	}
}

func (s Shape) encodeStruct(v reflect.Value) (*yaml.Node, error) {
	n := &yaml.Node{Kind: yaml.MappingNode}
	for i := range v.NumField() {
		f := v.Type().Field(i)
		key := f.Tag.Get("yaml")
		if key == "" || v.Field(i).IsZero() && (f.Type.Kind() == reflect.Pointer || s.Terse[v.Type()]) {
			continue
		}
		value, err := s.encode(v.Field(i), f.Tag)
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value)
	}
	return n, nil
}

func scalarNode(v reflect.Value) (*yaml.Node, error) {
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch {
	case v.Type() == durationType:
		n.Value = time.Duration(v.Int()).String()
	case v.Kind() == reflect.String:
		n.SetString(v.String())
	case v.Kind() == reflect.Bool:
		n.Value = strconv.FormatBool(v.Bool())
	case v.CanInt():
		n.Value = strconv.FormatInt(v.Int(), 10)
	case v.CanUint():
		n.Value = strconv.FormatUint(v.Uint(), 10)
	case v.CanFloat():
		n.Value = strconv.FormatFloat(v.Float(), 'g', -1, 64)
	default:
		return nil, fmt.Errorf("cannot encode unsupported type %v as YAML", v.Type())
	}
	return n, nil
}
