package main

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

type message struct {
	name, doc string
	fields    []field
}

type field struct {
	id                 int // 0 = the value stands alone, without a struct around it
	name, doc, comment string
	typ                *thriftType
	absent             string // the value that an absent field decodes to; "" = zero
	optional           bool   // nil is left out
	omitZero           bool   // the zero value is left out
	repeats            string // the address field that a host_port field repeats
}

// thriftType says how a type is declared in Go, written and read.
type thriftType struct {
	goType    string
	wireType  string // the constant of its type byte
	minBytes  int    // of its shortest encoding, which bounds what a container's header may announce
	method    string // of Writer and Reader, for a scalar field
	write     string // format of the statement that writes a bare scalar
	read      string // expression that reads one
	key, elem *thriftType
}

var scalars = map[string]thriftType{
	"bool":        {"bool", "typeBool", 1, "bool", "w.rawBool(%s)", "r.rawByte() != 0", nil, nil},
	"i32":         {"int32", "typeI32", 4, "i32", "w.rawI32(%s)", "r.rawI32()", nil, nil},
	"i64":         {"int64", "typeI64", 8, "i64", "w.rawI64(%s)", "r.rawI64()", nil, nil},
	"string":      {"string", "typeString", 4, "string", "w.rawString(%s)", "string(r.rawBytes())", nil, nil},
	"blob":        {"[]byte", "typeStruct", 4, "blob", "w.rawBytes(%s)", "r.rawBytes()", nil, nil},
	"error_code":  {"ErrorCode", "typeStruct", 4, "errorCode", "w.rawString(string(%s))", "r.rawErrorCode()", nil, nil},
	"gpid":        {"keys.PartitionID", "typeStruct", 8, "gpid", "w.rawGPID(%s)", "r.rawGPID()", nil, nil},
	"rpc_address": {"Address", "typeStruct", 8, "address", "w.rawI64(int64(%s))", "Address(r.rawI64())", nil, nil},
	"host_port":   {"HostPort", "typeStruct", 7, "hostPort", "w.rawHostPort(%s)", "r.rawHostPort()", nil, nil},
}

var (
	structLine = regexp.MustCompile(`(?m)^struct (\w+) \{$`)
	fieldLine  = regexp.MustCompile(`^(\d+): (optional )?(\w+(?:<.*>)?) (\w+)(?: = (-?\d+))?(?: \((omit = "zero"|repeats = "(\w+)")\))?( //.*)?$`)
	container  = regexp.MustCompile(`^(?:(list|set)<|map<(\w+), )(.*)>$`)
)

// parseType resolves a type. A name that is no scalar and no struct is an enumeration of package wire.
func parseType(text string, structs map[string]bool) *thriftType {
	if t, ok := scalars[text]; ok {
		return &t
	}
	switch m := container.FindStringSubmatch(text); {
	case m != nil && m[1] == "":
		key, elem := parseType(m[2], structs), parseType(m[3], structs)
		return &thriftType{goType: "map[" + key.goType + "]" + elem.goType, wireType: "typeMap", minBytes: 6, key: key, elem: elem}
	case m != nil:
		elem := parseType(m[3], structs)
		return &thriftType{goType: "[]" + elem.goType, wireType: "type" + capital(m[1]), minBytes: 5, elem: elem}
	case structs[text]:
		return &thriftType{goType: text, wireType: "typeStruct", minBytes: 1}
	}
	return &thriftType{goType: text, wireType: "typeI32", minBytes: 4, method: "enum", write: "w.rawI32(int32(%s))", read: text + "(r.rawI32())"}
}

func capital(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// parse reads the structs of one schema file. structs has the names of those of all files.
func parse(file, text string, structs map[string]bool) (list []message, err error) {
	doc, inStruct := "", false
	for n, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		head, m := structLine.FindStringSubmatch(line), fieldLine.FindStringSubmatch(line)
		switch {
		case strings.HasPrefix(line, "//"):
			doc += line + "\n"
			continue
		case head != nil && !inStruct:
			list, inStruct = append(list, message{name: head[1], doc: doc}), true
		case m != nil && inStruct:
			id, _ := strconv.Atoi(m[1])
			fields := &list[len(list)-1].fields
			*fields = append(*fields, field{
				id: id, optional: m[2] != "", typ: parseType(m[3], structs), name: m[4],
				absent: m[5], omitZero: m[6] != "" && m[7] == "", repeats: m[7], comment: m[8], doc: doc,
			})
		case line == "}" && inStruct:
			inStruct = false
		case line != "":
			return nil, fmt.Errorf("%s:%d: want `struct NAME {`, `ID: [optional] TYPE NAME [= N] [(ANNOTATION)]` or `}`, got %q", file, n+1, line)
		}
		doc = ""
	}
	return list, nil
}
