#include "common/storage/sandbox/regexp.h"

#include <re2/re2.h>

#include "common/base/request_budget.h"

namespace dunlin::storage {

Result<Regexp> Regexp::compile(std::string_view pattern) {
  constexpr std::size_t kPatternBytesMax = 1000;
  if (pattern.size() > kPatternBytesMax) return {Errc::invalid_argument, "is too long"};
  DUNLIN_TRY(RequestBudget::check());
  re2::RE2::Options options(re2::RE2::Quiet);
  options.set_dot_nl(true);
  options.set_never_capture(true);
  options.set_max_mem(512 << 10);
  Regexp regexp;
  regexp.compiled_ = std::make_shared<re2::RE2>(std::string(pattern), options);
  if (regexp.compiled_->ok()) return regexp;
  return {Errc::invalid_argument, "is invalid: " + regexp.compiled_->error()};
}

bool Regexp::search(std::string_view text) const {
  return compiled_->Match({text.data(), text.size()}, 0, text.size(), re2::RE2::UNANCHORED, nullptr,
                          0);
}

std::uint64_t Regexp::cost() const {
  return static_cast<std::uint64_t>(compiled_->ProgramSize());
}

void sql_regexp(sqlite3_context* context, sqlite3_value** arguments) {
  constexpr std::uint64_t kStepsMax = 300'000'000;  // nothing can interrupt a search
  std::string_view texts[2];
  for (const int i : {0, 1}) {
    const auto* const text = reinterpret_cast<const char*>(sqlite3_value_text(arguments[i]));
    if (text == nullptr) return;  // a NULL argument makes the result NULL
    texts[i] = {text, static_cast<std::size_t>(sqlite3_value_bytes(arguments[i]))};
  }
  const auto* const cached = static_cast<Regexp*>(sqlite3_get_auxdata(context, 0));
  const Result<Regexp> regexp = cached != nullptr ? *cached : Regexp::compile(texts[0]);
  if (!regexp.ok()) {
    const std::string error = "the pattern of REGEXP " + regexp.error().context;
    return sqlite3_result_error(context, error.c_str(), -1);
  }
  if (regexp->cost() * texts[1].size() > kStepsMax)
    return sqlite3_result_error(context, "the text is too long for this pattern of REGEXP", -1);
  sqlite3_result_int(context, regexp->search(texts[1]) ? 1 : 0);
  if (cached == nullptr)  // keep the compiled pattern for later rows
    sqlite3_set_auxdata(context, 0, new Regexp(*regexp),
                        [](void* p) { delete static_cast<Regexp*>(p); });
}

}  // namespace dunlin::storage
