// The main() of all programs with GoogleTest. CTest starts a program once for each source file:
//
//   PROGRAM --file=PATH [--only=PATTERN]... [--except=PATTERN]...
//
// Without --file, the program takes the usual options of GoogleTest.
#include <fnmatch.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <regex.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>
#include <vector>

namespace {

using Names = std::vector<std::string>;

constexpr int kSkipped = 77;

Names values_of(std::string_view option, const Names& arguments) {
  Names values;
  for (const std::string& argument : arguments) {
    if (argument.starts_with(option)) values.push_back(argument.substr(option.size()));
  }
  return values;
}

[[noreturn]] void refuse(const std::string& reason) {
  std::fprintf(stderr, "FAILED: %s\n", reason.c_str());
  std::exit(1);
}

Names tests_in(const std::string& path) {
  Names names;
  const testing::UnitTest& all = *testing::UnitTest::GetInstance();
  for (int s = 0; s < all.total_test_suite_count(); ++s) {
    const testing::TestSuite& suite = *all.GetTestSuite(s);
    for (int t = 0; t < suite.total_test_count(); ++t) {
      const testing::TestInfo& test = *suite.GetTestInfo(t);
      const std::string name = std::string(suite.name()) + "." + test.name();
      const std::string_view file = test.file();
      if (!file.ends_with("_test.cc")) refuse(name + " would never run: move it to a *_test.cc");
      if (file.ends_with(path)) names.push_back(name);
    }
  }
  if (names.empty()) refuse(path + " has no test");
  return names;
}

bool matches(const std::string& name, const Names& patterns) {
  return std::ranges::any_of(patterns, [&](const std::string& pattern) {
    return ::fnmatch(pattern.c_str(), name.c_str(), 0) == 0;
  });
}

// Returns whether the name fits the regular expression of `./check -k`, if there is one.
bool is_wanted(const std::string& name) {
  const char* const wanted = std::getenv("DUNLIN_TEST_NAME");
  if (wanted == nullptr) return true;
  regex_t pattern;
  if (::regcomp(&pattern, wanted, REG_EXTENDED | REG_ICASE | REG_NOSUB) != 0)
    refuse("DUNLIN_TEST_NAME is no regular expression");
  const bool found = ::regexec(&pattern, name.c_str(), 0, nullptr, 0) == 0;
  ::regfree(&pattern);
  return found;
}

// Returns the tests that the options choose. A pattern without a test is a mistake in the file's
// `check:` line, which would silently move tests to another length.
Names choose(const std::string& path, const Names& only, const Names& except) {
  Names names = tests_in(path);
  for (const Names& patterns : {only, except}) {
    for (const std::string& pattern : patterns) {
      if (std::ranges::none_of(names, [&](const auto& name) { return matches(name, {pattern}); }))
        refuse(path + " has no test that matches " + pattern);
    }
  }
  std::erase_if(names, [&](const std::string& name) {
    return matches(name, except) || (!only.empty() && !matches(name, only));
  });
  if (names.empty()) refuse("the `check:` lines of " + path + " leave no test at this length");
  return names;
}

}  // namespace

int main(int argc, char** argv) {
  testing::InitGoogleMock(&argc, argv);
  const Names arguments(argv + 1, argv + argc);
  const Names files = values_of("--file=", arguments);
  if (files.empty()) return RUN_ALL_TESTS();

  std::string filter;
  for (const std::string& name :
       choose(files[0], values_of("--only=", arguments), values_of("--except=", arguments))) {
    if (is_wanted(name)) filter += name + ":";
  }
  if (filter.empty()) return kSkipped;
  // Keep the exclusions of GTEST_FILTER, which follow its minus sign.
  const std::string given = GTEST_FLAG_GET(filter);
  GTEST_FLAG_SET(filter, filter + given.substr(std::min(given.find('-'), given.size())));
  const int status = RUN_ALL_TESTS();
  return status == 0 && testing::UnitTest::GetInstance()->successful_test_count() == 0 ? kSkipped
                                                                                       : status;
}
