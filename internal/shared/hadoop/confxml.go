package hadoop

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// confReader reads Hadoop's XML files by the rules of its class Configuration.
type confReader struct {
	dir     string
	conf    Conf
	final   map[string]bool // properties that later definitions cannot change
	reading includeChain
}

// includeChain lists the files that are being read, outermost first.
type includeChain []os.FileInfo

// enter reads a file and adds it to the chain, unless that would close a cycle. The caller calls leave.
func (c *includeChain) enter(file string) ([]byte, error) {
	info, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(*c, func(outer os.FileInfo) bool { return os.SameFile(outer, info) }) {
		return nil, fmt.Errorf("%s includes itself: remove one include of the cycle", file)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if data, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), data); err != nil {
		return nil, fmt.Errorf("decode %s: %w", file, err)
	}
	*c = append(*c, info)
	return data, nil
}

func (c *includeChain) leave() { *c = (*c)[:len(*c)-1] }

// element is an XML element with its content.
type element struct {
	name       string // without a namespace
	line       int
	attributes map[string]string
	text       []byte
	children   []*element
}

func (r *confReader) read(file string) error {
	data, err := r.reading.enter(file)
	if err != nil {
		return err
	}
	defer r.reading.leave()
	document, err := parseXML(data)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return r.visit(file, document)
}

func (r *confReader) visit(file string, e *element) error {
	var err error
	switch e.name {
	case "property":
		err = r.property(e)
	case "include":
		var fallback *element
		if fallback, err = r.include(file, e); fallback != nil {
			return r.visit(file, fallback)
		}
	default:
		for _, child := range e.children {
			if err := r.visit(file, child); err != nil {
				return err
			}
		}
	}
	if err != nil {
		return fmt.Errorf("%s:%d: %w", file, e.line, err)
	}
	return nil
}

func (r *confReader) property(e *element) error {
	fields := e.attributes // the short form: <property name="a" value="b" final="true"/>
	for _, child := range e.children {
		if len(child.text) > 0 {
			fields[child.name] = string(child.text)
		}
		if child.name == "value" && len(child.children) > 0 {
			return fmt.Errorf("<%s> inside <value> is not supported: write the value as text", child.children[0].name)
		}
	}
	name := currentName(strings.TrimSpace(fields["name"]))
	if value, ok := fields["value"]; ok && !r.final[name] { // an empty <value> keeps the earlier one
		r.conf[name] = strings.TrimSpace(value)
	}
	if fields["final"] == "true" {
		r.final[name] = true
	}
	return nil
}

// include reads the file that e names. If it is missing, include returns the element to use instead.
func (r *confReader) include(from string, e *element) (fallback *element, err error) {
	href := e.attributes["href"]
	if href == "" {
		return nil, errors.New("xi:include has no href")
	}
	candidates := []string{href}
	if u, err := url.Parse(href); err == nil && u.Scheme == "file" && u.Path != "" {
		candidates = []string{u.Path}
	} else if strings.Contains(href, "://") {
		return nil, fmt.Errorf("xi:include of %s is not supported: copy it to a local file", href)
	} else if !filepath.IsAbs(href) {
		// Hadoop looks on its class path first, which starts with the configuration directory.
		candidates = []string{filepath.Join(r.dir, href), filepath.Join(filepath.Dir(from), href)}
	}
	for _, file := range candidates {
		if !missing(file) {
			return nil, r.read(file)
		}
	}
	for _, child := range e.children {
		if child.name == "fallback" {
			return child, nil
		}
	}
	return nil, fmt.Errorf("the included file %s does not exist: add it, or an xi:fallback", candidates[0])
}

// textEntity matches the declaration of an entity that stands for plain text.
var textEntity = regexp.MustCompile(`<!ENTITY\s+(\S+)\s+(?:"([^"&<]*)"|'([^'&<]*)')\s*>`)

// parseXML returns a nameless element that holds the document.
func parseXML(data []byte) (*element, error) {
	decoder := xml.NewDecoder(bytes.NewReader(data))
	decoder.CharsetReader, decoder.Entity = charsetReader, map[string]string{}
	open := []*element{{}}
	for {
		line, _ := decoder.InputPos()
		token, err := decoder.Token()
		if err == io.EOF && len(open[0].children) == 0 {
			return nil, errors.New("the file has no XML element")
		} else if err == io.EOF {
			return open[0], nil
		} else if err != nil {
			return nil, err
		}
		switch parent := open[len(open)-1]; t := token.(type) {
		case xml.StartElement:
			e := &element{name: t.Name.Local, line: line, attributes: map[string]string{}}
			for _, attribute := range t.Attr {
				e.attributes[attribute.Name.Local] = attribute.Value
			}
			parent.children, open = append(parent.children, e), append(open, e)
		case xml.EndElement:
			open = open[:len(open)-1]
		case xml.CharData:
			parent.text = append(parent.text, t...)
		case xml.Directive:
			for _, entity := range textEntity.FindAllStringSubmatch(string(t), -1) {
				decoder.Entity[entity[1]] = entity[2] + entity[3]
			}
		}
	}
}

func charsetReader(charset string, input io.Reader) (io.Reader, error) {
	switch strings.ToLower(charset) {
	case "utf8", "us-ascii", "ascii", "utf-16": // the last was converted by its byte order mark
		return input, nil
	case "iso-8859-1", "latin1", "windows-1252":
		return charmap.Windows1252.NewDecoder().Reader(input), nil
	}
	return nil, errors.New("not supported: save the file as UTF-8")
}
