// Replaces the search script of MkDocs, whose web worker cannot start from a file: URL.
// hooks.py puts Lunr and the array `sections` before this script.
lunr.tokenizer.separator = /\W+/;
const index = lunr(function () {
  this.field("title", { boost: 5 });
  this.field("text");
  sections.forEach((section, id) =>
    this.add({ ...section, id }, { boost: section.location.startsWith("guides/") ? 2 : 1 }));
});
const input = document.getElementById("mkdocs-search-query");
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

input.oninput = () => {
  const hits = input.value ? index.query((query) => query.term(lunr.tokenizer(input.value))) : [];
  const results = document.getElementById("mkdocs-search-results");
  results.textContent = hits.length ? "" : "No results";
  for (const hit of hits.slice(0, 30)) {
    const { location, title, text } = sections[hit.ref];
    results.append(
      element("a", { href: location, textContent: `${title} (${location.split(".html")[0]})` }),
      element("p", { textContent: text.slice(0, 200) }));
  }
};
input.value = new URLSearchParams(location.search).get("q") ?? "";
input.oninput();
