//! The C side: a VFS that passes everything on to SQLite's own, and tells the model.
//!
//! A file handle of ours is a [`Handle`] with SQLite's handle right behind it in the same
//! allocation, which SQLite makes `szOsFile` bytes long and zeroes before `xOpen`.

use std::collections::HashMap;
use std::ffi::{CStr, OsStr, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use rusqlite::ffi;

use crate::model::Model;

type Watched = HashMap<PathBuf, Arc<Mutex<Model>>>;

static WATCHED: OnceLock<Mutex<Watched>> = OnceLock::new();
/// SQLite's own VFS, as a number: raw pointers are not shared between threads.
static ORIGINAL: OnceLock<usize> = OnceLock::new();

pub(crate) fn watch(folder: &Path, model: Arc<Mutex<Model>>) {
    install();
    watched().lock().insert(folder.to_owned(), model);
}

pub(crate) fn forget(folder: &Path) {
    watched().lock().remove(folder);
}

fn watched() -> &'static Mutex<Watched> {
    WATCHED.get_or_init(Mutex::default)
}

fn install() {
    ORIGINAL.get_or_init(|| {
        // SAFETY: SQLite initialises itself, and its default VFS lives as long as the process. The
        // copy is leaked, so it does too; `vfs` below it is ours alone until it is registered.
        unsafe {
            let original = ffi::sqlite3_vfs_find(std::ptr::null());
            assert!(!original.is_null(), "SQLite has a VFS");
            let mut vfs = Box::new(*original);
            vfs.zName = c"watched".as_ptr();
            vfs.szOsFile += size_of::<Handle>() as c_int;
            vfs.pNext = std::ptr::null_mut();
            vfs.xOpen = Some(open);
            vfs.xDelete = Some(delete);
            let registered = ffi::sqlite3_vfs_register(Box::leak(vfs), 1);
            assert_eq!(registered, ffi::SQLITE_OK, "SQLite takes the VFS");
            original as usize
        }
    });
}

fn original() -> *mut ffi::sqlite3_vfs {
    *ORIGINAL.get().expect("it is installed before it is used") as *mut ffi::sqlite3_vfs
}

#[repr(C)]
struct Handle {
    base: ffi::sqlite3_file,
    /// What we know of the file; null for files that are not watched.
    file: *mut File,
}

struct File {
    path: PathBuf,
    model: Arc<Mutex<Model>>,
}

static METHODS: ffi::sqlite3_io_methods = ffi::sqlite3_io_methods {
    // 3 would offer memory mapping, whose writes nobody could see.
    iVersion: 2,
    xClose: Some(close),
    xRead: Some(read),
    xWrite: Some(write),
    xTruncate: Some(truncate),
    xSync: Some(sync),
    xFileSize: Some(file_size),
    xLock: Some(lock),
    xUnlock: Some(unlock),
    xCheckReservedLock: Some(check_reserved_lock),
    xFileControl: Some(file_control),
    xSectorSize: Some(sector_size),
    xDeviceCharacteristics: Some(device_characteristics),
    xShmMap: Some(shm_map),
    xShmLock: Some(shm_lock),
    xShmBarrier: Some(shm_barrier),
    xShmUnmap: Some(shm_unmap),
    xFetch: None,
    xUnfetch: None,
};

/// SQLite's handle behind ours.
///
/// # Safety
/// `file` was made by [`open`], or is being made.
unsafe fn inner(file: *mut ffi::sqlite3_file) -> *mut ffi::sqlite3_file {
    // SAFETY: the allocation is `size_of::<Handle>()` longer than SQLite's own handle.
    unsafe { file.cast::<Handle>().add(1).cast() }
}

/// # Safety
/// `file` was opened by [`open`] and is not closed.
unsafe fn watched_file<'f>(file: *mut ffi::sqlite3_file) -> Option<&'f File> {
    // SAFETY: `open` set the field to null or to a box that `close` frees.
    unsafe { (*file.cast::<Handle>()).file.as_ref() }
}

/// Calls a method of SQLite's handle behind `$file`.
macro_rules! pass {
    ($file:ident . $method:ident ( $($arg:expr),* )) => {{
        // SAFETY: SQLite calls this with a handle that `open` made, and its arguments are passed on
        // as they are; its own VFS has all methods of version 2.
        unsafe {
            let inner = inner($file);
            let method = (*(*inner).pMethods).$method.expect("SQLite's files have it");
            method(inner, $($arg),*)
        }
    }};
}

unsafe extern "C" fn open(
    _: *mut ffi::sqlite3_vfs,
    name: ffi::sqlite3_filename,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    out_flags: *mut c_int,
) -> c_int {
    let handle = file.cast::<Handle>();
    // SAFETY: SQLite gives an allocation of `szOsFile` bytes, and the rest goes to its own VFS as
    // it came. A handle without methods is not closed.
    unsafe {
        (*handle).base.pMethods = std::ptr::null();
        (*handle).file = std::ptr::null_mut();
        let vfs = original();
        let opened = (*vfs).xOpen.expect("a VFS opens")(vfs, name, inner(file), flags, out_flags);
        if (*inner(file)).pMethods.is_null() {
            return opened;
        }
        (*handle).base.pMethods = &METHODS;
        if let Some(found) = find(name) {
            found.model.lock().opened(&found.path);
            (*handle).file = Box::into_raw(Box::new(found));
        }
        opened
    }
}

/// # Safety
/// `name` is null or ends with NUL.
unsafe fn find(name: *const c_char) -> Option<File> {
    if name.is_null() {
        return None;
    }
    // SAFETY: as above.
    let name = unsafe { CStr::from_ptr(name) };
    let path = Path::new(OsStr::from_bytes(name.to_bytes()));
    let model = watched().lock().get(path.parent()?)?.clone();
    Some(File { path: path.to_owned(), model })
}

unsafe extern "C" fn delete(_: *mut ffi::sqlite3_vfs, name: *const c_char, sync: c_int) -> c_int {
    // SAFETY: SQLite's arguments go on as they came.
    unsafe {
        if let Some(found) = find(name) {
            let mut model = found.model.lock();
            if model.cut {
                return ffi::SQLITE_IOERR_DELETE;
            }
            model.deleted(&found.path);
        }
        let vfs = original();
        (*vfs).xDelete.expect("a VFS deletes")(vfs, name, sync)
    }
}

unsafe extern "C" fn close(file: *mut ffi::sqlite3_file) -> c_int {
    let closed = pass!(file.xClose());
    let handle = file.cast::<Handle>();
    // SAFETY: the handle is closed once; the box is `open`'s.
    unsafe {
        if !(*handle).file.is_null() {
            drop(Box::from_raw((*handle).file));
            (*handle).file = std::ptr::null_mut();
        }
    }
    closed
}

unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    bytes: *const c_void,
    n: c_int,
    at: i64,
) -> c_int {
    // SAFETY: the handle is open.
    let Some(known) = (unsafe { watched_file(file) }) else {
        return pass!(file.xWrite(bytes, n, at));
    };
    let mut model = known.model.lock();
    if model.cut {
        return ffi::SQLITE_IOERR_WRITE;
    }
    let mut size = 0;
    if model.full && pass!(file.xFileSize(&mut size)) == ffi::SQLITE_OK && at + i64::from(n) > size
    {
        return ffi::SQLITE_FULL;
    }
    let written = pass!(file.xWrite(bytes, n, at));
    if written == ffi::SQLITE_OK {
        // SAFETY: SQLite says that there are `n` bytes.
        let bytes = unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), n as usize) };
        model.written(&known.path, at as usize, bytes);
    }
    written
}

unsafe extern "C" fn truncate(file: *mut ffi::sqlite3_file, to: i64) -> c_int {
    // SAFETY: the handle is open.
    let Some(known) = (unsafe { watched_file(file) }) else { return pass!(file.xTruncate(to)) };
    let mut model = known.model.lock();
    if model.cut {
        return ffi::SQLITE_IOERR_TRUNCATE;
    }
    let truncated = pass!(file.xTruncate(to));
    if truncated == ffi::SQLITE_OK {
        model.truncated(&known.path, to as usize);
    }
    truncated
}

unsafe extern "C" fn sync(file: *mut ffi::sqlite3_file, flags: c_int) -> c_int {
    // SAFETY: the handle is open.
    let Some(known) = (unsafe { watched_file(file) }) else { return pass!(file.xSync(flags)) };
    let mut model = known.model.lock();
    if model.cut || model.sync_fails {
        return ffi::SQLITE_IOERR_FSYNC;
    }
    if !model.skips_sync {
        model.synced(&known.path);
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn read(
    file: *mut ffi::sqlite3_file,
    bytes: *mut c_void,
    n: c_int,
    at: i64,
) -> c_int {
    pass!(file.xRead(bytes, n, at))
}

unsafe extern "C" fn file_size(file: *mut ffi::sqlite3_file, size: *mut i64) -> c_int {
    pass!(file.xFileSize(size))
}

unsafe extern "C" fn lock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    pass!(file.xLock(level))
}

unsafe extern "C" fn unlock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    pass!(file.xUnlock(level))
}

unsafe extern "C" fn check_reserved_lock(file: *mut ffi::sqlite3_file, held: *mut c_int) -> c_int {
    pass!(file.xCheckReservedLock(held))
}

unsafe extern "C" fn file_control(
    file: *mut ffi::sqlite3_file,
    what: c_int,
    value: *mut c_void,
) -> c_int {
    pass!(file.xFileControl(what, value))
}

unsafe extern "C" fn sector_size(file: *mut ffi::sqlite3_file) -> c_int {
    pass!(file.xSectorSize())
}

unsafe extern "C" fn device_characteristics(file: *mut ffi::sqlite3_file) -> c_int {
    pass!(file.xDeviceCharacteristics())
}

unsafe extern "C" fn shm_map(
    file: *mut ffi::sqlite3_file,
    page: c_int,
    page_bytes: c_int,
    extend: c_int,
    out: *mut *mut c_void,
) -> c_int {
    pass!(file.xShmMap(page, page_bytes, extend, out))
}

unsafe extern "C" fn shm_lock(
    file: *mut ffi::sqlite3_file,
    at: c_int,
    n: c_int,
    flags: c_int,
) -> c_int {
    pass!(file.xShmLock(at, n, flags))
}

unsafe extern "C" fn shm_barrier(file: *mut ffi::sqlite3_file) {
    pass!(file.xShmBarrier());
}

unsafe extern "C" fn shm_unmap(file: *mut ffi::sqlite3_file, delete: c_int) -> c_int {
    pass!(file.xShmUnmap(delete))
}
