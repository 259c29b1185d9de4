"""Lets MkDocs build documents that are written for GitHub's Markdown, and checks their links."""
import json
import logging
import os
import re
import shutil
import textwrap
from pathlib import Path

from mkdocs.structure.files import File

HERE = Path(__file__).resolve().parent
DOCS, ROOT = HERE.parents[:2]
LINK = re.compile(r"\[((?:[^][]|\[[^][]*\])*)\]\(([^\s():#]+)(#[^\s)]*)?\)")
FENCE = re.compile(r"^( *)```(\w*)[^\n]*\n(.*?)^ *```$", re.M | re.S)
log = logging.getLogger("mkdocs.hooks")


def target(page, link):
    path = (page.parent / link).resolve()
    return path / "README.md" if (path / "README.md").is_file() else path


def place(path):
    """Returns the path of a file in the site. Source files become text, which browsers show."""
    if path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    suffix = "" if path.suffix in (".md", ".png", ".svg") else ".txt"
    return f"source/{path.relative_to(ROOT)}{suffix}"


def on_config(config):
    """Makes the menu from docs/README.md, and gives headings the anchors that GitHub does."""
    index, config["nav"] = DOCS / "README.md", [{"Start": "README.md"}]
    for section in re.split(r"\n##+ ", index.read_text())[1:]:
        if pages := [{text: place(target(index, link))} for text, link, _ in LINK.findall(section)
                     if link.endswith(".md")]:
            config["nav"].append({section.splitlines()[0]: pages})
    config["mdx_configs"]["toc"] = {
        "slugify": lambda text, _: re.sub(r"[^\w -]", "", text.lower()).replace(" ", "-")}


def on_files(files, config):
    """Adds the files outside of docs/ to which links lead."""
    pages = [Path(file.abs_src_path) for file in files.documentation_pages()]
    for page in pages:
        for _, link, _ in LINK.findall(page.read_text()):
            path = target(page, link)
            if path.is_file() and not files.get_file_from_path(place(path)):
                file = File(place(path), str(DOCS), config["site_dir"], False)
                file.abs_src_path = str(path)
                files.append(file)
                if path.suffix == ".md":
                    pages.append(path)
    return files


def on_page_markdown(markdown, page, **_):
    def link(match):
        path = target(Path(page.file.abs_src_path), match[2])
        if not path.is_file():
            return match[1] if path.is_dir() else match[0]
        relative = os.path.relpath(place(path), Path(page.file.src_path).parent)
        return f"[{LINK.sub(link, match[1])}]({relative}{match[3] or ''})"

    def prose(text):
        text = re.sub(r"(?m)^ *<!--.*-->$", "", text)
        return LINK.sub(link, re.sub(r"(?m)^ {2,3}(?=\S)", "    ", text))

    # Python-Markdown knows neither words after a fence's language, nor fences in lists.
    parts = FENCE.split(markdown)
    text = prose(parts[0])
    for start in range(1, len(parts), 4):
        indent, language, code, after = parts[start:start + 4]
        text += ("\n" + textwrap.indent(textwrap.dedent(code), " " * 8) if indent
                 else f"```{language}\n{code}```") + prose(after)
    return text


def on_post_page(html, **_):
    """Leaves the index to the page of the search."""
    return re.sub(r'<script src="[./]*search/main.js".*?</script>', "", html)


def check_anchors(site):
    pages = {file: file.read_text() for file in site.rglob("*.html")}
    for file, text in pages.items():
        for link, anchor in set(re.findall(r'<a href="([^":#]*)#([^"]+)"', text)):
            if f'id="{anchor}"' not in pages.get(target(file, link or file.name), ""):
                log.warning(f"{file.relative_to(site)} links to the missing {link}#{anchor}")


def on_post_build(config):
    site = Path(config["site_dir"]).resolve()
    check_anchors(site)
    # The theme of Debian 12 lacks two scripts that its pages load.
    shutil.copy("/usr/share/javascript/jquery/jquery.min.js", site / "js/jquery-3.6.0.min.js")
    (site / "js/theme_extra.js").write_text('$(".rst-content table").addClass("docutils");')
    with open(site / "css/theme_extra.css", "a") as style:
        style.write((HERE / "style.css").read_text())
    entries = json.loads((site / "search/search_index.json").read_text())["docs"]
    sections = json.dumps([each for each in entries if "#" in each["location"]])
    (site / "search/main.js").write_text("\n".join([
        (site / "search/lunr.js").read_text(), f"const sections = {sections};",
        (HERE / "search.js").read_text()]))
