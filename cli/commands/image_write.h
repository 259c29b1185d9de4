#pragma once

#include <string>

#include "dunlin/result.h"

namespace dunlin::cli {

struct ImageWrite {
  std::string image;
  std::string device;
  bool expand = false;  // extend the data partition to the end of the disk
  bool yes = false;     // do not ask for confirmation
};
// Shows the device, asks for confirmation, writes the image and reads it back. Returns the exit
// code.
Result<int> write_image(const ImageWrite& args);

}  // namespace dunlin::cli
