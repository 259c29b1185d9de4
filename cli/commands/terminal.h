#pragma once

#include <chrono>
#include <functional>
#include <optional>
#include <string>
#include <thread>

#include "dunlin/result.h"

namespace dunlin::cli {

enum class Colour { bold = 1, red = 31, green = 32, yellow = 33 };
// Colours a text if standard output is a terminal and NO_COLOR is not set.
std::string coloured(Colour colour, const std::string& text);

// Returns a rounded length of time, such as "40s", "5m", "3h" or "12d".
std::string age_text(double seconds);

// Flushes standard output and waits. Returns whether the reader of the output has gone away.
bool output_ended(int wait_ms);

// Shows progress if standard error is a terminal: after two seconds, and then every five, a line
// says that the command still works. A thread prints the lines until end_progress().
void show_progress();
void end_progress();
// Sets the text of the progress lines, such as "4000 readings", and resumes them after a pause.
void report_progress(std::string text = {});
// Pauses the progress lines while the command waits for the user, or runs until Ctrl-C.
void pause_progress();

// Draws a progress bar in one line of standard error, if that is a terminal. It replaces the
// progress lines. The destructor erases it.
class ProgressBar {
 public:
  ProgressBar() { pause_progress(); }
  ~ProgressBar();
  // `fraction` is 0 to 1; without it, only the text appears. Draws at most ten times a second.
  void draw(std::optional<double> fraction, const std::string& text);

 private:
  std::optional<std::chrono::steady_clock::time_point> drawn_;
};

// Asks a question that "y" confirms. Returns `invalid_argument` without a terminal.
Result<bool> confirms(const char* question);

// Returns the first line of a file, whose mode must be 0600 or stricter. Without a file, asks at
// the terminal and hides the input. Returns `invalid_argument` if there is neither.
std::function<Result<std::string>()> passphrase_from(const std::string& file);
// Reads a new passphrase. At a terminal, prompts twice for confirmation.
Result<std::string> new_passphrase(const std::string& file);
// Reads an account's password in the same ways, or from standard input if `file` is "-".
Result<std::string> read_password(const std::string& file, bool is_new);

}  // namespace dunlin::cli
