#pragma once

#include <string>
#include <string_view>

namespace dunlin::page {

// Returns an HTML page that loads no other files and follows the reader's light or dark mode.
// `body` is HTML and may use the classes of the page's style, such as card, grid2 and scroll.
// `style` adds CSS.
std::string page_of(std::string_view title, std::string_view body, std::string_view style = "");

std::string escape(std::string_view text);  // escapes text for HTML
// Returns a script element with this id that holds JSON, for programs that read the page.
std::string embedded(std::string_view id, std::string json);

}  // namespace dunlin::page
