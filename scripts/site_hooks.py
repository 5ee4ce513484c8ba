"""MkDocs hooks that build a site from pages that are written to be read in the repository.

The site has the repository's layout, so relative links work in both.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parent.parent
CONTENTS = "docs/README.md"
PAGES = [
    "*.md",
    "docs/**/*.md",
    "examples/README.md",
    "benches/README.md",
    "tests/README.md",
    "tests/chaos/README.md",
    "tests/model/README.md",
]
# Linked files of other types are shown as listings, because a browser would download them.
SERVED_UNCHANGED = {".css", ".json", ".png", ".svg"}
# The path of a relative link without an anchor.
FILE_LINK = re.compile(r"(?<=\]\()[^):#\s]+(?=\))")
# A list item's marker, its first line, and its indented lines.
LIST_ITEM = re.compile(r"^(- |\d+\. )(.*\n)((?:\n* +.*\n)*)", re.MULTILINE)
CODE_BLOCK = re.compile(r"(^```.*?^```$)", re.MULTILINE | re.DOTALL)


def on_config(config: MkDocsConfig) -> None:
    """Derives the navigation from the contents page: a section for each heading.

    A page appears only where it is first listed, so the introduction's numbered pages come first and stay in order.
    """
    first_pages = {"Overview": "README.md", "Contents": CONTENTS}
    listed = set(first_pages.values())

    def unlisted_pages(text: str) -> list[str]:
        pages = [path for path in linked_files(CONTENTS, text) if path.endswith(".md") and path not in listed]
        listed.update(pages)
        return pages

    introduction, *sections = (ROOT / CONTENTS).read_text("utf-8").split("\n## ")
    start = unlisted_pages("".join(re.findall(r"^\d+\. .*", introduction, re.MULTILINE)))
    navigation: list[object] = [{"Start here": start}, *unlisted_pages(introduction)]
    for section in sections:
        navigation.append({section.splitlines()[0]: unlisted_pages(section)})
    config.nav = [*({title: path} for title, path in first_pages.items()), *navigation]


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Replaces the files of docs/ with all pages and the files that they link to."""
    site = Files(file for file in files if file.src_dir != config.docs_dir)
    pages = {path.relative_to(ROOT).as_posix() for pattern in PAGES for path in ROOT.glob(pattern)}
    linked = {path for page in pages for path in linked_files(page, (ROOT / page).read_text("utf-8"))}
    for path in sorted(pages | linked | set(config.extra_css)):
        source = ROOT / path
        if path.startswith(("../", "/")) or not source.is_file():
            continue  # MkDocs reports the broken link.
        if source.suffix == ".md" or source.suffix in SERVED_UNCHANGED:
            site.append(File(path, str(ROOT), config.site_dir, config.use_directory_urls))
        else:
            site.append(source_listing(path, config))
    return site


def on_page_markdown(markdown: str, page: Page, files: Files, **_: object) -> str:
    """Points links at the listings, and converts GitHub's Markdown where Python-Markdown reads it differently."""
    if page.file.generated_by:
        return markdown

    def link_to_listing(link: re.Match[str]) -> str:
        listing = f"{link[0]}.md"
        file = files.get_file_from_path(resolve(page.file.src_uri, listing))
        return listing if file and file.generated_by else link[0]

    def convert(prose: str) -> str:
        return LIST_ITEM.sub(indent_list_item, FILE_LINK.sub(link_to_listing, prose))

    return "".join(part if part.startswith("```") else convert(part) for part in CODE_BLOCK.split(markdown))


def on_page_content(html: str, **_: object) -> str:
    """GitHub needs a pipe in a table to be escaped even in code, where Python-Markdown would show the backslash."""
    return re.sub(r"<td.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)


def indent_list_item(item: re.Match[str]) -> str:
    """Python-Markdown needs four spaces inside an item, and an empty line after an item with several blocks."""
    marker, first_line, rest = item.groups()
    rest = re.sub(rf"^ {{{len(marker)}}}", "    ", rest, flags=re.MULTILINE)
    text = marker + first_line + rest
    return text + "\n" if "\n\n" in text else text


def source_listing(path: str, config: MkDocsConfig) -> File:
    source = ROOT / path
    code = f"````{source.suffix[1:]}\n{source.read_text('utf-8').rstrip()}\n````"
    content = f"---\nsearch:\n  exclude: true\n---\n# `{path}`\n\n{code}\n"
    return File.generated(config, f"{path}.md", content=content, inclusion=InclusionLevel.NOT_IN_NAV)


def linked_files(page: str, text: str) -> list[str]:
    """The distinct files that some text of a page links to as a whole, in order."""
    return list(dict.fromkeys(resolve(page, link) for link in FILE_LINK.findall(text)))


def resolve(page: str, link: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))
