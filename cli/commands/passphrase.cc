#include "cli/commands/passphrase.h"

#include <fcntl.h>
#include <termios.h>
#include <unistd.h>

#include "cli/commands/terminal.h"
#include "common/base/file_descriptor.h"
#include "common/security/private_file.h"

namespace dunlin::cli {

namespace {

Result<std::string> line_of(const std::string& file) {
  DUNLIN_ASSIGN(std::string text, security::read_private_file(file));
  text.resize(std::min(text.find_first_of("\r\n"), text.size()));
  if (text.empty()) return {Errc::invalid_argument, file + " has no passphrase in its first line"};
  return text;
}

// The terminal of this process. Disables echo while the object exists.
class Terminal {
 public:
  Terminal() : fd_(::open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY)) {
    if (::tcgetattr(fd_.get(), &before_) != 0) return;
    termios unseen = before_;
    unseen.c_lflag &= ~static_cast<tcflag_t>(ECHO);
    pause_progress();
    is_one_ = ::tcsetattr(fd_.get(), TCSAFLUSH, &unseen) == 0;
  }
  ~Terminal() {
    if (is_one_) ::tcsetattr(fd_.get(), TCSAFLUSH, &before_);
  }
  Terminal(const Terminal&) = delete;
  Terminal& operator=(const Terminal&) = delete;

  Result<std::string> ask(const std::string& what) {
    if (!is_one_)
      return {Errc::invalid_argument,
              "cannot ask for the passphrase without a terminal; use --passphrase-file or "
              "DUNLIN_PASSPHRASE_FILE"};
    say(what);
    std::string line;
    for (char c = 0; ::read(fd_.get(), &c, 1) == 1 && c != '\n';) line += c;
    say("\n");
    if (line.empty()) return {Errc::invalid_argument, "the passphrase is empty"};
    return line;
  }

 private:
  void say(const std::string& text) const { (void)!::write(fd_.get(), text.data(), text.size()); }

  FileDescriptor fd_;
  termios before_{};
  bool is_one_ = false;
};

}  // namespace

Fleet::Passphrase passphrase_from(const std::string& file) {
  return [file]() -> Result<std::string> {
    if (!file.empty()) return line_of(file);
    return Terminal().ask("passphrase of the authority's key: ");
  };
}

Result<std::string> new_passphrase(const std::string& file) {
  if (!file.empty()) return line_of(file);
  Terminal terminal;
  DUNLIN_ASSIGN(std::string first, terminal.ask("new passphrase of the authority's key: "));
  DUNLIN_ASSIGN(const std::string second, terminal.ask("repeat the passphrase: "));
  if (first != second) return {Errc::invalid_argument, "the two passphrases differ"};
  return first;
}

}  // namespace dunlin::cli
