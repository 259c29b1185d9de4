// Answers each line of SQL with a line of JSON, through the public API alone.
// Usage: test-query-api DATA_DIR connect|agent. The second opens a stopped agent's data.
#include <dunlin/database.h>

#include <iomanip>
#include <iostream>
#include <utility>

namespace {

void print(const std::string& text) {
  std::cout << std::quoted(text);
}

void print(const dunlin::SqlValue& value) {
  if (const auto* text = std::get_if<std::string>(&value)) {
    print(*text);
  } else if (const auto* integer = std::get_if<std::int64_t>(&value)) {
    std::cout << *integer;
  } else if (const auto* real = std::get_if<double>(&value)) {
    std::cout << std::scientific << std::setprecision(17) << *real;
  } else {
    std::cout << "null";
  }
}

void print(const dunlin::Warning& warning) {
  print(warning.text + " [" + to_string(warning.code) + "]");
}

template <typename Item>
void print(const std::vector<Item>& items) {
  std::cout << '[';
  const char* separator = "";
  for (const Item& item : items) {
    std::cout << std::exchange(separator, ",");
    print(item);
  }
  std::cout << ']';
}

dunlin::Result<void> answer_lines(dunlin::Database& source) {
  for (std::string sql; std::getline(std::cin, sql);) {
    const auto result = source.query(sql);
    if (result.ok()) {
      std::cout << R"({"rows":)";
      print(result->rows);
      std::cout << R"(,"warnings":)";
      print(result->warnings);
    } else {
      std::cout << R"({"error":)";
      print(result.error().message());
    }
    std::cout << '}' << std::endl;
  }
  return {};
}

dunlin::Result<void> run(const std::string& data_dir, const std::string& mode) {
  const dunlin::DatabaseOptions options{
      .name = mode, .data_dir = data_dir, .interest = dunlin::InterestScope::fleet};
  DUNLIN_ASSIGN(auto database, mode == "connect" ? dunlin::Database::connect(data_dir)
                                                 : dunlin::Database::open(options));
  return answer_lines(database);
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 3) return 2;
  const dunlin::Result<void> done = run(argv[1], argv[2]);
  if (!done) std::cerr << done.error().message() << '\n';
  return done ? 0 : 1;
}
