package strict

import (
	"bytes"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"go.yaml.in/yaml/v3"
)

// Encode writes a struct so that [Codec.Read] reads it back.
func (c Codec) Encode(v any) ([]byte, error) {
	n, err := c.encode(reflect.ValueOf(v), "")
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

func (c Codec) encode(v reflect.Value, tag reflect.StructTag) (*yaml.Node, error) {
	if text, ok := c.Texts[v.Type()]; ok {
		if written := text.Format(v.Interface(), tag); written != "" || v.Kind() != reflect.Slice {
			return &yaml.Node{Kind: yaml.ScalarNode, Value: written}, nil
		}
	}
	switch v.Kind() {
	case reflect.Pointer:
		return c.encode(v.Elem(), tag)
	case reflect.Struct:
		return c.encodeStruct(v)
	case reflect.Slice:
		n := &yaml.Node{Kind: yaml.SequenceNode}
		for i := range v.Len() {
			item, err := c.encode(v.Index(i), tag)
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

func (c Codec) encodeStruct(v reflect.Value) (*yaml.Node, error) {
	n := &yaml.Node{Kind: yaml.MappingNode}
	for _, f := range fieldsOf(v.Type()) {
		member := v.Field(f.index)
		if member.IsZero() && (member.Kind() == reflect.Pointer || c.Terse[v.Type()]) {
			continue
		}
		value, err := c.encode(member, f.tag)
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: f.key}, value)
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
