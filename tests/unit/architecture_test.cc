// Checks project conventions: allowed includes between folders, and APIs banned from deterministic
// code. tests/lint/style warns of long files and functions.
//
// check: medium -- Architecture.TheCoreIsDeterministic House.NoCode*
#include <gtest/gtest.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <regex>
#include <set>
#include <string>
#include <vector>

namespace dunlin {
namespace {

namespace fs = std::filesystem;

struct Source {
  std::string path;    // relative to the repository root
  std::string folder;  // such as "common/core/log" or "agent"; common/include is called "public"
  std::vector<std::string> lines;
};

// Returns the folder of the library that a file belongs to.
std::string folder_of(const std::string& path) {
  if (path.starts_with("gateway/server/")) return "gateway/server";
  if (!path.starts_with("common/")) return path.substr(0, path.find('/'));
  if (path.starts_with("common/include/")) return "public";
  fs::path folder = fs::path(path).parent_path();
  while (!fs::exists(DUNLIN_SOURCE_DIR / folder / "CMakeLists.txt")) folder = folder.parent_path();
  return folder.generic_string();
}

const std::vector<std::string> kProduct = {"common", "library", "agent", "cli", "gateway"};

std::vector<Source> sources(const std::vector<std::string>& tops = kProduct,
                            const std::set<std::string>& extensions = {".h", ".cc"}) {
  const fs::path root = DUNLIN_SOURCE_DIR;
  std::vector<Source> all;
  for (const std::string& top : tops) {
    for (const auto& entry : fs::recursive_directory_iterator(root / top)) {
      if (!entry.is_regular_file() || !extensions.contains(entry.path().extension())) continue;
      Source source{fs::relative(entry.path(), root).generic_string(), {}, {}};
      source.folder = folder_of(source.path);
      std::ifstream in(entry.path());
      for (std::string line; std::getline(in, line);) source.lines.push_back(line);
      all.push_back(std::move(source));
    }
  }
  std::sort(all.begin(), all.end(),
            [](const Source& a, const Source& b) { return a.path < b.path; });
  return all;
}

// ---- includes ----

// Returns the folders from the lowest to the highest. common/CMakeLists.txt has those of `common`.
std::vector<std::string> layers() {
  std::vector<std::string> all{"public"};
  std::ifstream file(DUNLIN_SOURCE_DIR "/common/CMakeLists.txt");
  std::string word;
  while (file >> word && word != "set(layers") continue;
  while (!word.ends_with(')') && file >> word)
    all.push_back("common/" + word.substr(0, word.find(')')));
  all.insert(all.end(), {"agent", "cli"});
  return all;
}

bool may_include(const std::string& from, const std::string& to) {
  static const std::vector<std::string> kLayers = layers();
  if (from == to) return true;
  // A server's other programs are parts of `dunlin`. They and the gateway's features share only
  // `common`, so no gateway links the authority.
  if (from == "gateway/server") return to.starts_with("common/");
  if (from == "library") return to.starts_with("common/");
  // Features see the node only through their context.
  if (from == "agent" || from == "gateway")
    return to.starts_with("common/") && to != "common/core/replication" &&
           to != "common/node/transport";
  // The deterministic core reads no configuration and writes no log.
  if (from.starts_with("common/core/") && to.starts_with("common/base/")) return false;
  const auto place = std::ranges::find(kLayers, from);
  return place != kLayers.end() && std::ranges::find(kLayers, to) < place;
}

// Returns whether a header is among the few of `gateway` that `cli` may include. The command line
// queries a gateway's folder itself, so it needs the formulas.
bool is_open_to_cli(const std::string& header) {
  static const std::vector<std::string> kFolders = {"gateway/server/", "gateway/formulas/value.h"};
  return std::ranges::any_of(kFolders, [&](const auto& each) { return header.starts_with(each); });
}

TEST(Architecture, TheServerIsApartFromTheGatewayAndBelowTheCommandLine) {
  EXPECT_FALSE(may_include("gateway", folder_of("gateway/server/authority/issuer.h")));
  EXPECT_FALSE(may_include("agent", "gateway/server"));
  EXPECT_FALSE(may_include("gateway/server", "gateway"));
  EXPECT_FALSE(may_include("gateway/server", "cli"));
  EXPECT_FALSE(may_include("gateway", "cli"));
  EXPECT_FALSE(may_include("cli", "gateway") || is_open_to_cli("gateway/sinks/sink.h"));
}

TEST(Architecture, IncludesPointInOneDirection) {
  const std::regex include("^\\s*#\\s*include\\s*\"([^\"]+)\"");
  std::size_t seen = 0;
  for (const Source& source : sources()) {
    for (std::size_t i = 0; i < source.lines.size(); ++i) {
      if (source.lines[i].find('#') == std::string::npos) continue;  // std::regex is slow
      std::smatch match;
      if (!std::regex_search(source.lines[i], match, include)) continue;
      const std::string target = match[1];
      ++seen;
      const std::string place = source.path + ":" + std::to_string(i + 1) + " includes " + target;
      if (source.path.starts_with("agent/micro/")) {  // a firmware takes this folder alone
        EXPECT_EQ(target.find('/'), std::string::npos) << place;
        continue;
      }
      EXPECT_EQ(target.find("../"), std::string::npos)
          << place << "; include from the repository root";
      if (target.starts_with("dunlin/")) continue;
      if (source.folder == "cli" && is_open_to_cli(target)) continue;
      // The authority writes the credentials of microcontrollers, within their library's limits.
      if (source.folder == "gateway/server" && target == "agent/micro/dunlin_micro.h") continue;
      EXPECT_TRUE(may_include(source.folder, folder_of(target))) << place;
    }
  }
  EXPECT_GT(seen, 200U);
}

TEST(Architecture, NamespacesFollowFolders) {
  constexpr std::string_view kStart = "namespace dunlin::";
  for (const Source& source : sources()) {
    std::string name;  // that of the last namespace; earlier ones have forward declarations
    for (const std::string& line : source.lines) {
      if (line.starts_with(kStart))
        name = line.substr(kStart.size(), line.find_first_of(" :", kStart.size()) - kStart.size());
    }
    if (name.empty() || fs::path(source.path).stem() == name) continue;
    EXPECT_NE(("/" + source.path).find("/" + name + "/"), std::string::npos)
        << source.path << " has the namespace " << name;
  }
}

TEST(Architecture, FeaturesDoNotTakeTheNodeOutOfADatabase) {
  std::set<std::string> users;
  for (const Source& source : sources()) {
    for (const std::string& line : source.lines) {
      if (line.find("Node::of(") != line.npos) users.insert(source.path);
    }
  }
  const std::set<std::string> assemblers = {"agent/manage/device.h", "common/node/log_database.cc",
                                            "library/own_node.cc", "gateway/main.cc"};
  EXPECT_EQ(users, assemblers) << "take the part that you need from feature::Context";
}

TEST(Architecture, ForeignSqlRunsOnlyInTheSandbox) {
  // The files of common/storage that may use each of these. Nothing else may.
  const std::map<std::string, std::set<std::string>> owners = {
      {"sqlite3_set_authorizer", {"sandbox.cc"}},
      {"SQLITE_DBCONFIG_TRUSTED_SCHEMA", {"sandbox.cc"}},
      {"\":memory:\"", {"sandbox.cc", "slow_functions.cc"}},
      {"sqlite3_progress_handler", {"sandbox.cc", "sqlite.cc"}},
      {"sqlite3_prepare", {"sqlite.cc", "slow_functions.cc"}},
      {"sqlite3_exec", {"sqlite.cc", "page_file.cc"}},
      {"sqlite3_open", {"sqlite.h", "sqlite.cc", "page_file.cc", "file_version.cc"}}};
  for (const Source& source : sources()) {
    const std::string file =
        source.folder == "common/storage" ? fs::path(source.path).filename().string() : "";
    const bool has_foreign_sql = source.folder == "common/tables" ||
                                 source.folder == "common/query" ||
                                 source.path.starts_with("gateway/corrections/") ||
                                 source.path.starts_with("common/series/corrections/correct");
    for (const std::string& line : source.lines) {
      const auto has = [&line](const std::string& text) { return line.find(text) != line.npos; };
      for (const auto& [call, files] : owners) {
        if (has(call) && !files.contains(file))
          ADD_FAILURE() << source.path << " must use storage::Sandbox: " << line;
      }
      if (has_foreign_sql &&
          ((has("execute(") && has("c_str()")) ||
           (has("Connection::open(") && source.path != "common/tables/store.cc")))
        ADD_FAILURE() << source.path << " must run one statement in a storage::Sandbox: " << line;
    }
  }
}

TEST(Architecture, OneFunctionParsesJson) {
  const std::regex parses(R"(son::(parse|accept|sax_parse|from_\w+)\()");
  for (const Source& source : sources()) {
    if (source.path == "common/base/text/json.h") continue;
    for (const std::string& line : source.lines) {
      if (line.find("son::") == line.npos || !std::regex_search(line, parses)) continue;
      // A scanner builds no value, but its file must bound the depth all the same.
      const auto bounds = [](const std::string& each) {
        return each.find("nests_too_deeply(") != each.npos;
      };
      EXPECT_TRUE(line.find("sax_parse") != line.npos && std::ranges::any_of(source.lines, bounds))
          << source.path << " must use parse_json(): " << line;
    }
  }
}

// ---- errors ----

// A way to search in a text for people. The name of the text gives it away, or the words sought.
struct ProseSearch {
  std::vector<std::string> hints;  // the line has one of these; std::regex is slow
  std::regex pattern;
};

std::vector<ProseSearch> prose_searches() {
  const std::vector<std::string> names = {"context", "message", "error", "detail",  "cause",
                                          "advice",  "why",     "said",  "warning", "_reason"};
  std::string prose;
  for (const std::string& name : names) prose += (prose.empty() ? "(" : "|") + name;
  prose += R"()(\(\))?)";
  const std::string search =
      R"((r?find\w*|starts_?[wW]ith|ends_?[wW]ith|contains|compare|includes|indexOf|match)\()";
  const std::string words = R"(["'`][^"'`]*[a-z]{2} [a-z]{2})";
  const std::vector<std::string> calls = {"find",      "ith(",     "contains(", "compare(",
                                          "includes(", "indexOf(", "match("};
  std::vector<std::string> arguments;
  for (const std::string& name : names)
    arguments.insert(arguments.end(), {name + ", \"", name + ", R\""});
  return {
      {calls, std::regex(prose + R"(\??(\.|->))" + search)},
      {calls, std::regex(search + words)},
      {arguments, std::regex(R"((if \(|!|&& |\|\| |^ *\()\w+\([\w.>-]*)" + prose + R"(, R?")")},
      {{"== \"", "!= \""},
       std::regex(prose + R"( *[!=]==? *"[^"]* )" + R"(|context *[!=]= *"[^"])")},
      {{"grep"}, std::regex(R"(grep( -\w+)* )" + words)},
      {{"*\""}, std::regex(R"([ ,]\*)" + words)},
      {{"\" in ", "\" not in "}, std::regex(R"((if|and|or) )" + words + R"([^"]*" (not )?in )")}};
}

// Takes a line of C++, TypeScript, Python or shell.
bool reads_prose(const std::string& line) {
  static const std::vector<ProseSearch> kSearches = prose_searches();
  const std::size_t begin = line.find_first_not_of(' ');
  if (begin == std::string::npos || line[begin] == '#' || line.compare(begin, 2, "//") == 0)
    return false;
  const auto has = [&](const std::string& hint) { return line.find(hint) != std::string::npos; };
  return std::ranges::any_of(kSearches, [&](const ProseSearch& each) {
    return std::ranges::any_of(each.hints, has) && std::regex_search(line, each.pattern);
  });
}

TEST(House, TheRuleAgainstReadingProseDetectsItsExamples) {
  for (
      const char* const line :
      {R"(if (done.error().context.find("full") != npos))",
       R"(const std::size_t list = cause.find(": ");)",
       R"(if (said.starts_with(kWouldNotStart)) return said;)",
       R"(if (error.ends_with("register: unknown key")) return "[[input]] register: unknown key";)",
       R"(if (mentions(error, "token has expired")) return "The token has expired." + new_token;)",
       R"(if (ended.state == "done" || ended.detail.starts_with("killed by signal")) return {};)",
       R"(return each.find("another [[input]] has it") != each.npos;)",
       R"(const lacksTime = error.message === "no such column: time";)",
       R"(grep -q 'member of another fleet' $run/join-error || return)",
       R"(case $1 in '' | *"The agent does not run"*) ;;)", R"(if "is full" in str(error):)"})
    EXPECT_TRUE(reads_prose(line)) << line;
  for (const char* const line :
       {R"(if (error.reason == "token_expired") return "The token has expired.";)",
        R"(if (key.starts_with("input.")) errors.find(key);)", R"(// error.find("two words"))"})
    EXPECT_FALSE(reads_prose(line)) << line;
}

// The lines that may search in words, by their file and a part of the line.
const std::vector<std::pair<std::string, std::string>> kReadsOtherTexts = {
    // The messages and formats of other programs, which have no codes.
    {"card/card.cc", "existing string"},  // toml++
    {"card/card.cc", "Error while parsing"},
    {"card/card.cc", "redefine"},
    {"image/packages.cc", " link to "},  // tar
    {"plain_errors.cc", "message."},     // SQLite
    {"plain_errors.cc", "said.find"},
    {"plain_errors.cc", "named_in(said"},
    {"constraint_errors.cc", "said.find"},
    {"tables/write.cc", "no such table"},
    {"file_version.cc", "SQLite format 3"},
    {"page_file.cc", "SQLite format 3"},
    {"dunlin/clock", "ntpd.log"},
    {"dunlin/data", "does not describe a valid"},  // e2fsck
    {"consensus/etcd.cc", "message.find(words)"},
    {"prometheus/prometheus.cc", "too old"},
    {"broker/access_list.cc", "\"topic "},  // mosquitto
    {"setup/server.cc", "said->"},          // AppArmor
    {"setup/install.sh", "/etc/inittab"},
    // Statements of users.
    {"auth/guard.cc", "create database"},
    {"plan/time_grids.cc", "start of "},
    {"types/date_call.cc", "start of"},
    {"expression/lexer.cc", " missing for "},
    // These edit a message before it is shown: they hide secrets, or fill in a name or a full stop.
    {"recent_writers.cc", "kTokenPrefix"},
    {"config/outline.cc", "find(secret"},
    {"status/problems.cc", "kPlaceholder"},
    {"table_grants/feature.cc", "kPlaceholder"},
    {"problem_alerts.cc", "ends_with('.')"},
};

TEST(House, NoCodeDecidesByTheTextOfAnError) {
  std::vector<std::string> tops = kProduct;
  tops.emplace_back("firmware-profiles/base/root/usr/lib/dunlin");
  std::set<std::pair<std::string, std::string>> unused(kReadsOtherTexts.begin(),
                                                       kReadsOtherTexts.end());
  for (const Source& source : sources(tops, {".h", ".cc", ".ts", ".py", ".sh", ""})) {
    for (std::size_t i = 0; i < source.lines.size(); ++i) {
      const std::string& line = source.lines[i];
      if (!reads_prose(line)) continue;
      const auto allowed = std::ranges::find_if(kReadsOtherTexts, [&](const auto& each) {
        return source.path.ends_with(each.first) && line.find(each.second) != line.npos;
      });
      if (allowed != kReadsOtherTexts.end()) unused.erase(*allowed);
      EXPECT_TRUE(allowed != kReadsOtherTexts.end())
          << source.path << ":" << i + 1 << ": give the error a reason, and compare that: " << line;
    }
  }
  EXPECT_TRUE(unused.empty()) << "needless exceptions: " << testing::PrintToString(unused);
}

// ---- the deterministic core ----

const std::set<std::string> kCore = {"common/core/log", "common/core/codec", "common/tables",
                                     "common/core/replication"};

struct Ban {
  const char* pattern;
  const char* why;
};

const Ban kBans[] = {
    {R"(\b(steady_clock|system_clock|high_resolution_clock|utc_clock|utc_now|steady_now)\b)",
     "reads a clock"},
    {R"(\b(gettimeofday|clock_gettime|localtime(_r)?|gmtime(_r)?)\b|(^|[^\w.>:])(std::)?time\s*\()",
     "reads a clock"},
    {R"(\bstd::j?thread\b|\bpthread_|\bthread_local\b|\bstd::async\b)", "has threads"},
    {R"(\bmutex\b|\b(lock_guard|unique_lock|scoped_lock|condition_variable)\b|\bstd::atomic)",
     "has locks"},
    {R"(#\s*include\s*<(thread|mutex|shared_mutex|atomic|future|condition_variable|semaphore|latch|barrier|stop_token)>)",
     "has threads or locks"},
    {R"(#\s*include\s*<(fstream|iostream|filesystem|cstdio|stdio\.h|unistd\.h|fcntl\.h|poll\.h|netdb\.h)>)",
     "does I/O"},
    {R"(#\s*include\s*<(sys|netinet|arpa)/)", "calls the operating system"},
    {R"(\b(fopen|popen|getenv|setenv|getaddrinfo)\s*\(|(^|[^\w.>])::(open|read|write|socket|send|recv|connect)\s*\()",
     "does I/O"},
    {R"(\bstd::(cout|cerr|clog|printf|fprintf)\b)", "does I/O"},
    {R"(\brandom_device\b|\b(s?rand|getrandom|random_bytes|random_u64)\s*\(|\bmt19937)",
     "draws foreign randomness"},
    {R"(\bunordered_(multi)?(map|set)\b)", "has containers without an order"},
    {R"(\b(double|float|long double)\b|\.unit\(\)|#\s*include\s*<(cmath|math\.h)>)",
     "computes in floating point"},
};

struct Exception {
  const char* path;
  const char* fragment;  // a substring of the line that is exempt from the rule
  const char* reason;
};

const Exception kExceptions[] = {
    {"common/core/codec/compression.cc", "thread_local const Owned<ZSTD_CCtx",
     "a scratch buffer of the compressor, expensive to make; its contents never reach the output"},
    {"common/core/codec/compression.cc", "thread_local const Owned<ZSTD_DCtx",
     "the same for decompressing"},
    {"common/core/codec/chunk.cc", "double",
     "chunks stay on their node, and scale a value only if that gives its bits again"},
    {"common/core/codec/columns.cc", "std::bit_cast<double>",
     "bits become a cell's value, nothing is computed"},
    {"common/core/codec/cbor.h", "void real(double value)", "a cell's value on its way into bits"},
    {"common/core/codec/cbor.h", "Result<double> real()", "a cell's value on its way out of bits"},
    {"common/core/replication/link/summary_table.cc", "static_cast<double>",
     "sums up values that do not fit an integer, with operations that IEEE 754 defines exactly"},
    {"common/core/codec/cbor.cc", "double", "passes values through as bits"},
    {"common/core/codec/entry_codec.cc", "const double value, r.real()",
     "a cell's value, passed on"},
    {"common/tables/guard.cc", "std::chrono::steady_clock::now()",
     "stops a user's statement that takes too long; nothing of it stays"},
    {"common/tables/value.h", "static Value real(double value)", "a value on its way into bits"},
    {"common/tables/value.cc", "double", "passes values through as bits"},
};

// Returns the code of a line without comments and string literals.
std::string code_of(const std::string& line) {
  static const std::regex kLiteral(R"("([^"\\]|\\.)*")");
  std::string code = std::regex_replace(line, kLiteral, "\"\"");
  if (line.find("#include") != std::string::npos) code = line;
  const std::size_t comment = code.find("//");
  return comment == std::string::npos ? code : code.substr(0, comment);
}

// Returns the entry of kExceptions that exempts this line, or null.
const Exception* exception_for(const Source& source, const std::string& line) {
  for (const Exception& exception : kExceptions) {
    if (source.path == exception.path && line.find(exception.fragment) != std::string::npos)
      return &exception;
  }
  return nullptr;
}

TEST(Architecture, TheCoreIsDeterministic) {
  std::vector<std::regex> patterns;
  for (const Ban& ban : kBans) patterns.emplace_back(ban.pattern);
  std::set<const Exception*> used;
  std::size_t lines = 0;
  for (const Source& source : sources()) {
    if (!kCore.contains(source.folder)) continue;
    for (std::size_t i = 0; i < source.lines.size(); ++i, ++lines) {
      const std::string code = code_of(source.lines[i]);
      for (std::size_t b = 0; b < patterns.size(); ++b) {
        if (!std::regex_search(code, patterns[b])) continue;
        const Exception* exception = exception_for(source, code);
        if (exception == nullptr) {
          ADD_FAILURE() << source.path << ":" << i + 1 << " " << kBans[b].why << ": "
                        << source.lines[i];
        }
        used.insert(exception);
      }
    }
  }
  EXPECT_GT(lines, 2000U);
  for (const Exception& exception : kExceptions) {
    EXPECT_TRUE(used.contains(&exception))
        << exception.path << ": an exception that nothing needs any more: " << exception.fragment;
  }
}

TEST(Architecture, EachBanDetectsItsExample) {
  const std::pair<const char*, const char*> banned[] = {
      {"auto now = std::chrono::steady_clock::now();", "reads a clock"},
      {"const auto t = time(nullptr);", "reads a clock"},
      {"std::mutex mutex_;", "has locks"},
      {"thread_local int scratch;", "has threads"},
      {"#include <fstream>", "does I/O"},
      {"if (::write(fd, p, n) < 0)", "does I/O"},
      {"std::random_device seed;", "draws foreign randomness"},
      {"std::unordered_map<int, int> m;", "has containers without an order"},
      {"double share = 0;", "computes in floating point"},
      {"if (random.unit() < p)", "computes in floating point"},
  };
  for (const auto& [line, why] : banned) {
    bool found = false;
    for (const Ban& ban : kBans) {
      if (std::string_view(ban.why) != why) continue;
      found = found || std::regex_search(code_of(line), std::regex(ban.pattern));
    }
    EXPECT_TRUE(found) << line;
  }
  for (const char* line :
       {"const auto t = rows.time(row);", "sum += set->time(0);", "// uses no mutex", "\"double\"",
        "log.times.learned(1);", "w.write(x);", "runtime(x);"}) {
    for (const Ban& ban : kBans) {
      EXPECT_FALSE(std::regex_search(code_of(line), std::regex(ban.pattern)))
          << line << " " << ban.why;
    }
  }
}

TEST(Architecture, HeadersBeginWithPragmaOnce) {
  for (const Source& source : sources()) {
    if (!source.path.ends_with(".h")) continue;
    EXPECT_TRUE(!source.lines.empty() && source.lines.front() == "#pragma once") << source.path;
  }
}

}  // namespace
}  // namespace dunlin
