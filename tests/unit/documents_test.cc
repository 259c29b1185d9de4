// Checks that the links of all documents resolve. tests/lint/style warns of long lines and
// paragraphs.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <regex>
#include <string>
#include <vector>

namespace dunlin {
namespace {

namespace fs = std::filesystem;

// Returns the Markdown files of the checkout, without those of builds.
std::vector<fs::path> documents() {
  std::vector<fs::path> found;
  for (auto it = fs::recursive_directory_iterator(DUNLIN_SOURCE_DIR); it != fs::end(it); ++it) {
    const std::string name = it->path().filename();
    if (it->is_directory() && (name == "build" || name.starts_with("."))) {
      it.disable_recursion_pending();
    } else if (name.ends_with(".md")) {
      found.push_back(it->path());
    }
  }
  return found;
}

// Iterates over a document's prose, skipping code.
template <typename OnLine>
void each_line(const fs::path& path, const OnLine& on_line) {
  std::ifstream file(path);
  bool fenced = false;
  int number = 0;
  for (std::string line; std::getline(file, line);) {
    ++number;
    const std::size_t first = line.find_first_not_of(' ');
    if (first != std::string::npos && line.compare(first, 3, "```") == 0) {
      fenced = !fenced;
      on_line(number, std::string());
    } else if (!fenced && !line.starts_with("    ")) {
      on_line(number, line);
    }
  }
}

TEST(Documents, HaveNoBrokenLinks) {
  const std::regex link(R"(\]\(([^)#\s]+)[^)]*\))");
  std::size_t links = 0;
  for (const fs::path& path : documents()) {
    each_line(path, [&](int number, const std::string& line) {
      for (std::sregex_iterator it(line.begin(), line.end(), link), end; it != end; ++it) {
        const std::string target = (*it)[1];
        if (target.find("://") != std::string::npos) continue;
        EXPECT_TRUE(fs::exists(path.parent_path() / target))
            << path.string() << ":" << number << " links to " << target;
        ++links;
      }
    });
  }
  EXPECT_GT(links, 20U);
}

}  // namespace
}  // namespace dunlin
