package main

import (
	"bytes"
	"fmt"
	"html/template"
	"log"
	"path"
	"regexp"
	"strings"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/text"
)

var (
	markdown = goldmark.New(goldmark.WithExtensions(extension.Table))
	// GitHub removes these characters from a heading to make its anchor.
	punctuation = regexp.MustCompile(`[^\pL\pN_ -]`)
	// A row of the index that starts with a link becomes an entry of the navigation.
	indexRow = regexp.MustCompile(`^\| \[([^]]+)\]\(([^)#]+)\)`)
)

// render converts Markdown to HTML, and points its relative links at the files of the site.
func render(source string, content []byte) *page {
	p := &page{source: source, anchors: map[string]bool{}}
	document := markdown.Parser().Parse(text.NewReader(content))
	for node := range descendants(document) {
		switch node := node.(type) {
		case *ast.Heading:
			node.SetAttributeString("id", []byte(p.addHeading(plainText(node, content))))
		case *ast.Link:
			node.Destination = p.addLink(node.Destination)
		case *ast.Image:
			node.Destination = p.addLink(node.Destination)
		}
	}
	var body bytes.Buffer
	if err := markdown.Renderer().Render(&body, content, document); err != nil {
		log.Fatalf("render %s: %v", source, err)
	}
	p.body = template.HTML(body.String())
	return p
}

// addHeading returns the anchor of a heading. The first heading is the page's title.
func (p *page) addHeading(heading string) string {
	if p.title == "" {
		p.title = heading
	}
	slug := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
	anchor := slug
	for n := 1; p.anchors[anchor]; n++ {
		anchor = fmt.Sprint(slug, "-", n)
	}
	p.anchors[anchor] = true
	return anchor
}

// addLink returns the URL that a link has in the site.
func (p *page) addLink(destination []byte) []byte {
	if bytes.ContainsRune(destination, ':') {
		return destination
	}
	file, anchor, hasAnchor := strings.Cut(string(destination), "#")
	target := p.source
	if file != "" {
		target = path.Join(path.Dir(p.source), file)
	}
	if target+"/" == guide {
		target = index
	}
	p.links = append(p.links, link{target, anchor})
	url := relative(p.source, outputPath(target))
	if hasAnchor {
		url += "#" + anchor
	}
	return []byte(url)
}

// navigation returns the pages that the index lists, under its headings.
func navigation(contents []byte) []section {
	var sections []section
	var heading string
	for line := range strings.Lines(string(contents)) {
		if title, found := strings.CutPrefix(line, "## "); found {
			heading = strings.TrimSpace(title)
		} else if row := indexRow.FindStringSubmatch(line); row != nil {
			if len(sections) == 0 || sections[len(sections)-1].Title != heading {
				sections = append(sections, section{Title: heading})
			}
			last := &sections[len(sections)-1]
			last.Entries = append(last.Entries, entry{row[1], path.Join(guide, row[2])})
		}
	}
	return sections
}

func plainText(node ast.Node, content []byte) string {
	var plain []byte
	for child := range descendants(node) {
		if t, ok := child.(*ast.Text); ok {
			plain = append(plain, t.Segment.Value(content)...)
		}
	}
	return string(plain)
}

func descendants(root ast.Node) func(func(ast.Node) bool) {
	return func(yield func(ast.Node) bool) {
		_ = ast.Walk(root, func(node ast.Node, entering bool) (ast.WalkStatus, error) {
			if entering && !yield(node) {
				return ast.WalkStop, nil
			}
			return ast.WalkContinue, nil
		})
	}
}
