"""MkDocs hooks that build the site from pages which are written for GitHub, without a change to those pages.

- The navigation comes from the links in docs/README.md and docs/contributors.md.
- A link to a source file, or to anything outside docs/, leads to a generated page below repository/.
- Lists are indented as Python-Markdown needs them, and headings get the anchors that GitHub gives them.

A warning fails the build.
"""

import html
import logging
import posixpath
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from markdown import Extension, Markdown
from markdown.extensions.toc import render_inner_html, strip_tags
from markdown.treeprocessors import Treeprocessor
from markdown_it import MarkdownIt
from markdown_it.token import Token
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

HOME, CONTRIBUTORS, FORMATS = "docs/README.md", "docs/contributors.md", "docs/formats/README.md"
ICON = "internal/server/console/assets/icon.svg"
IMAGES = (".png", ".svg")

log = logging.getLogger("mkdocs.hooks")
github = MarkdownIt("commonmark").enable("table")

type Nav = list[dict[str, Any]]


class Site:
    """Maps paths in the repository to pages of the site."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.paths: dict[str, str] = {}  # by the site's name for the page
        self.listed = {HOME, CONTRIBUTORS}  # the paths in the navigation
        self.for_users: set[str] = set()  # those that the home page lists

    def uri(self, path: str) -> str:
        if not path.endswith((".md", *IMAGES)):
            return f"repository/{path}.md"
        return path.removeprefix("docs/") if path.startswith("docs/") else f"repository/{path}"

    def target(self, page: str, url: str) -> str | None:
        """Returns the path that a link on a page leads to, if the repository has it."""
        name = url.partition("#")[0]
        path = posixpath.normpath(posixpath.join(posixpath.dirname(page), name))
        return path if name and not path.startswith(("/", "..")) and (self.root / path).exists() else None

    def tokens(self, page: str) -> list[Token]:
        return github.parse((self.root / page).read_text())

    def links(self, page: str, tokens: list[Token]) -> Iterator[tuple[str, str]]:
        """Yields the text and the target of each link and image."""
        for block in tokens:
            inline = block.children or []
            for i, token in enumerate(inline):
                if path := self.target(page, str(token.attrs.get("href") or token.attrs.get("src") or "")):
                    yield inline[min(i + 1, len(inline) - 1)].content, path

    def entries(self, page: str, tokens: list[Token]) -> Nav:
        """Returns an entry of the navigation for each link to a page that has none yet."""
        entries: Nav = []
        for title, path in self.links(page, tokens):
            if path not in self.listed:
                self.listed.add(path)
                title = Path(title).stem.lower() if title.endswith(".md") else title
                entries.append({title[:1].upper() + title[1:]: self.uri(path)})
        return entries

    def navigation(self) -> Nav:
        """Makes a section of each heading of the home page, and a group of each row of its tables."""
        nav: Nav = [{"Home": self.uri(HOME)}]
        section = group = nav
        tokens = self.tokens(HOME)
        for i, token in enumerate(tokens):
            if token.type == "heading_open" and token.tag == "h2":
                section = group = []
                nav.append({tokens[i + 1].content: section})
            elif token.type == "td_open" and tokens[i - 1].type == "tr_open":
                title, group = tokens[i + 1].content, []
                section.append({title[:1].upper() + title[1:]: group})
            elif token.type == "table_close":
                group = section
            group += self.entries(HOME, [token])
        self.for_users = self.listed - {CONTRIBUTORS}

        section = [{"Overview": self.uri(CONTRIBUTORS)}, *self.entries(CONTRIBUTORS, self.tokens(CONTRIBUTORS))]
        for entry in section:
            for title, uri in entry.items():
                if uri == self.uri(FORMATS):
                    rows = [t for t in self.tokens(FORMATS) if t.level > 1]  # of its table
                    entry[title] = [{"Overview": uri}, *self.entries(FORMATS, rows)]
        return [*nav, {"For contributors": section}]

    def generate(self, path: str) -> str:
        """Returns the page that shows a file or a directory."""
        file = self.root / path
        if file.suffix == ".md":
            return file.read_text()
        text = "\n".join(sorted(child.name for child in file.iterdir())) if file.is_dir() else file.read_text()
        fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
        language = {"mjs": "js", "": "text"}.get(file.suffix[1:], file.suffix[1:])
        return f"# {file.name}\n\nThis is `{path}` in the repository.\n\n{fence}{language}\n{text.rstrip()}\n{fence}\n"


site: Site


def on_config(config: MkDocsConfig) -> None:
    global site
    site = Site(Path(config.config_file_path).parent)
    config.nav = site.navigation()
    config.markdown_extensions.append(GitHubAnchors())


def on_files(files: Files, config: MkDocsConfig) -> None:
    files.append(File.generated(config, "assets/icon.svg", abs_src_path=str(site.root / ICON)))
    site.paths = {file.src_uri: f"docs/{file.src_uri}" for file in files.documentation_pages()}
    unread = list(site.paths.values())
    while unread:
        page = unread.pop()
        for _, path in site.links(page, site.tokens(page)):
            uri = site.uri(path)
            if uri in files.src_uris:
                continue
            if path.endswith(IMAGES):
                files.append(File.generated(config, uri, abs_src_path=str(site.root / path)))
                continue
            files.append(File.generated(config, uri, content=site.generate(path)))
            if path.endswith(".md"):
                site.paths[uri] = path
                unread.append(path)


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    path = site.paths.get(page.file.src_uri)
    if path is None or path not in site.listed:  # source files, and pages that only point to others
        page.meta["search"] = {"exclude": True}
    elif path not in site.for_users:
        page.meta["search"] = {"boost": 0.1}
    if path is None:
        page.meta["hide"] = ["toc"]
        return markdown

    def relink(link: re.Match[str]) -> str:
        target = site.target(path, link[1])
        if target is None:
            return link[0]
        return "](" + posixpath.relpath(site.uri(target), posixpath.dirname(page.file.src_uri) or ".")

    return reindent(re.sub(r"\]\(([^)#\s]+)", relink, markdown))


def reindent(markdown: str) -> str:
    """Indents the content of each list item by four spaces, and removes the comments between blocks."""
    lines = markdown.split("\n")
    tokens = github.parse(markdown)
    for token in reversed(tokens):  # an inner item before the one around it, whose indentation it keeps
        if token.map is None:
            continue
        first, end = token.map
        if token.type == "html_block" and re.fullmatch(r"\s*<!--.*-->\s*", token.content, re.DOTALL):
            lines[first:end] = [""] * (end - first)
        elif token.type == "list_item_open" and (marker := re.match(r"( *)(?:[-*+]|\d+\.) +", lines[first])):
            indent = re.compile(f"^ {{0,{marker.end()}}}")
            lines[first + 1 : end] = [line and indent.sub(marker[1] + "    ", line) for line in lines[first + 1 : end]]
    return "\n".join(lines)


def on_page_content(content: str, page: Page, **_: object) -> None:
    """Compares the blocks of a page with those that GitHub shows."""
    if path := site.paths.get(page.file.src_uri):
        expected, found = blocks(github.render((site.root / path).read_text())), blocks(content)
        if expected != found:
            same = len(posixpath.commonprefix([expected, found]))
            headings = re.findall(r"(?s)<h[1-6].*?>(.*?)<a class", content)[: "".join(found[:same]).count("<h")]
            log.warning(f"{path} renders differently than on GitHub below {headings[-1:]}: separate blocks by blank lines")


def blocks(content: str) -> list[str]:
    return re.findall(r"<(?:/?(?:ol|ul|li|table|blockquote)|h[1-6]|pre|tr|td)\b", re.sub(r"(?s)<!--.*?-->", "", content))


class GitHubAnchors(Extension, Treeprocessor):
    def extendMarkdown(self, md: Markdown) -> None:
        self.md = md
        md.treeprocessors.register(self, "github_anchors", 6)  # just before toc, which keeps these ids

    def run(self, root: Element) -> None:
        seen: Counter[str] = Counter()
        for heading in root.iter():
            if re.fullmatch("h[1-6]", heading.tag):
                text = html.unescape(strip_tags(render_inner_html(heading, self.md)))
                anchor = re.sub(r"[^\w -]", "", text.lower()).replace(" ", "-")
                heading.set("id", f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor)
                seen[anchor] += 1
