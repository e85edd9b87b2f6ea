//! A SQLite VFS that forwards calls to the default VFS and records changes in the model.
//!
//! Each file handle is a [`Handle`], directly followed by the default VFS's handle in the same
//! allocation. SQLite allocates and zeroes `szOsFile` bytes for it before calling `xOpen`.

use std::collections::HashMap;
use std::ffi::{CStr, OsStr, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use rusqlite::ffi;

use crate::model::Model;

type WatchedDirs = HashMap<PathBuf, Arc<Mutex<Model>>>;

static WATCHED: OnceLock<Mutex<WatchedDirs>> = OnceLock::new();
/// The address of the default VFS. It is stored as an integer because raw pointers are not `Sync`.
static ORIGINAL: OnceLock<usize> = OnceLock::new();

pub(crate) fn watch(dir: &Path, model: Arc<Mutex<Model>>) {
    install();
    watched().lock().insert(dir.to_owned(), model);
}

pub(crate) fn unwatch(dir: &Path) {
    watched().lock().remove(dir);
}

fn watched() -> &'static Mutex<WatchedDirs> {
    WATCHED.get_or_init(Mutex::default)
}

fn install() {
    ORIGINAL.get_or_init(|| {
        // SAFETY: SQLite initializes itself, and its default VFS lives as long as the process. So
        // does our copy, because it is leaked. We have exclusive access to `vfs` until it is
        // registered.
        unsafe {
            let original = ffi::sqlite3_vfs_find(std::ptr::null());
            assert!(!original.is_null(), "SQLite has no default VFS");
            let mut vfs = Box::new(*original);
            vfs.zName = c"watched".as_ptr();
            vfs.szOsFile += size_of::<Handle>() as c_int;
            vfs.pNext = std::ptr::null_mut();
            vfs.xOpen = Some(open);
            vfs.xDelete = Some(delete);
            let registered = ffi::sqlite3_vfs_register(Box::leak(vfs), 1);
            assert_eq!(registered, ffi::SQLITE_OK, "cannot register the VFS");
            original as usize
        }
    });
}

fn original() -> *mut ffi::sqlite3_vfs {
    *ORIGINAL.get().expect("the VFS is installed before use") as *mut ffi::sqlite3_vfs
}

#[repr(C)]
struct Handle {
    base: ffi::sqlite3_file,
    /// The file's tracking state, or null if it is not watched.
    file: *mut WatchedFile,
}

struct WatchedFile {
    path: PathBuf,
    model: Arc<Mutex<Model>>,
}

static METHODS: ffi::sqlite3_io_methods = ffi::sqlite3_io_methods {
    // Version 3 would enable memory mapping, whose writes we could not intercept.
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

/// Returns the default VFS's handle, which follows ours.
///
/// # Safety
///
/// `file` must be a handle that SQLite passed to [`open`].
unsafe fn inner(file: *mut ffi::sqlite3_file) -> *mut ffi::sqlite3_file {
    // SAFETY: the allocation is `size_of::<Handle>()` longer than SQLite's own handle.
    unsafe { file.cast::<Handle>().add(1).cast() }
}

/// # Safety
///
/// `file` must have been opened by [`open`] and must not be closed yet.
unsafe fn watched_file<'f>(file: *mut ffi::sqlite3_file) -> Option<&'f WatchedFile> {
    // SAFETY: `open` set the field to null or to a box that `close` frees.
    unsafe { (*file.cast::<Handle>()).file.as_ref() }
}

/// Forwards a call to the inner handle of `$file`.
macro_rules! forward {
    ($file:ident . $method:ident ( $($arg:expr),* )) => {{
        // SAFETY: SQLite passes a handle that `open` initialized, and the arguments are forwarded
        // unchanged. The default VFS implements all version 2 methods.
        unsafe {
            let inner = inner($file);
            let method = (*(*inner).pMethods).$method.expect("the default VFS implements this method");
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
    // SAFETY: SQLite provides `szOsFile` bytes, and the other arguments are forwarded unchanged.
    // SQLite does not close a handle whose methods are null.
    unsafe {
        (*handle).base.pMethods = std::ptr::null();
        (*handle).file = std::ptr::null_mut();
        let vfs = original();
        let opened =
            (*vfs).xOpen.expect("every VFS has xOpen")(vfs, name, inner(file), flags, out_flags);
        if (*inner(file)).pMethods.is_null() {
            return opened;
        }
        (*handle).base.pMethods = &METHODS;
        if let Some(tracked) = find(name) {
            tracked.model.lock().on_open(&tracked.path);
            (*handle).file = Box::into_raw(Box::new(tracked));
        }
        opened
    }
}

/// # Safety
///
/// `name` must be null or NUL-terminated.
unsafe fn find(name: *const c_char) -> Option<WatchedFile> {
    if name.is_null() {
        return None;
    }
    // SAFETY: `name` is not null, so the caller guarantees that it is NUL-terminated.
    let name = unsafe { CStr::from_ptr(name) };
    let path = Path::new(OsStr::from_bytes(name.to_bytes()));
    let model = watched().lock().get(path.parent()?)?.clone();
    Some(WatchedFile { path: path.to_owned(), model })
}

unsafe extern "C" fn delete(_: *mut ffi::sqlite3_vfs, name: *const c_char, sync: c_int) -> c_int {
    // SAFETY: SQLite's arguments are forwarded unchanged.
    unsafe {
        if let Some(tracked) = find(name) {
            let mut model = tracked.model.lock();
            if model.power_is_cut {
                return ffi::SQLITE_IOERR_DELETE;
            }
            model.on_delete(&tracked.path);
        }
        let vfs = original();
        (*vfs).xDelete.expect("every VFS has xDelete")(vfs, name, sync)
    }
}

unsafe extern "C" fn close(file: *mut ffi::sqlite3_file) -> c_int {
    let closed = forward!(file.xClose());
    let handle = file.cast::<Handle>();
    // SAFETY: `open` allocated the box, and SQLite closes each handle only once.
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
    offset: i64,
) -> c_int {
    // SAFETY: the handle is open.
    let Some(tracked) = (unsafe { watched_file(file) }) else {
        return forward!(file.xWrite(bytes, n, offset));
    };
    let mut model = tracked.model.lock();
    if model.power_is_cut {
        return ffi::SQLITE_IOERR_WRITE;
    }
    let mut size = 0;
    if model.full
        && forward!(file.xFileSize(&mut size)) == ffi::SQLITE_OK
        && offset + i64::from(n) > size
    {
        return ffi::SQLITE_FULL;
    }
    let written = forward!(file.xWrite(bytes, n, offset));
    if written == ffi::SQLITE_OK {
        // SAFETY: SQLite guarantees that `bytes` points to `n` bytes.
        let bytes = unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), n as usize) };
        model.on_write(&tracked.path, offset as usize, bytes);
    }
    written
}

unsafe extern "C" fn truncate(file: *mut ffi::sqlite3_file, len: i64) -> c_int {
    // SAFETY: the handle is open.
    let Some(tracked) = (unsafe { watched_file(file) }) else {
        return forward!(file.xTruncate(len));
    };
    let mut model = tracked.model.lock();
    if model.power_is_cut {
        return ffi::SQLITE_IOERR_TRUNCATE;
    }
    let truncated = forward!(file.xTruncate(len));
    if truncated == ffi::SQLITE_OK {
        model.on_truncate(&tracked.path, len as usize);
    }
    truncated
}

unsafe extern "C" fn sync(file: *mut ffi::sqlite3_file, flags: c_int) -> c_int {
    // SAFETY: the handle is open.
    let Some(tracked) = (unsafe { watched_file(file) }) else { return forward!(file.xSync(flags)) };
    let mut model = tracked.model.lock();
    if model.power_is_cut || model.sync_fails {
        return ffi::SQLITE_IOERR_FSYNC;
    }
    if !model.skips_sync {
        model.on_sync(&tracked.path);
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn read(
    file: *mut ffi::sqlite3_file,
    bytes: *mut c_void,
    n: c_int,
    offset: i64,
) -> c_int {
    forward!(file.xRead(bytes, n, offset))
}

unsafe extern "C" fn file_size(file: *mut ffi::sqlite3_file, size: *mut i64) -> c_int {
    forward!(file.xFileSize(size))
}

unsafe extern "C" fn lock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    forward!(file.xLock(level))
}

unsafe extern "C" fn unlock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    forward!(file.xUnlock(level))
}

unsafe extern "C" fn check_reserved_lock(file: *mut ffi::sqlite3_file, held: *mut c_int) -> c_int {
    forward!(file.xCheckReservedLock(held))
}

unsafe extern "C" fn file_control(
    file: *mut ffi::sqlite3_file,
    op: c_int,
    value: *mut c_void,
) -> c_int {
    forward!(file.xFileControl(op, value))
}

unsafe extern "C" fn sector_size(file: *mut ffi::sqlite3_file) -> c_int {
    forward!(file.xSectorSize())
}

unsafe extern "C" fn device_characteristics(file: *mut ffi::sqlite3_file) -> c_int {
    forward!(file.xDeviceCharacteristics())
}

unsafe extern "C" fn shm_map(
    file: *mut ffi::sqlite3_file,
    page: c_int,
    page_bytes: c_int,
    extend: c_int,
    out: *mut *mut c_void,
) -> c_int {
    forward!(file.xShmMap(page, page_bytes, extend, out))
}

unsafe extern "C" fn shm_lock(
    file: *mut ffi::sqlite3_file,
    offset: c_int,
    n: c_int,
    flags: c_int,
) -> c_int {
    forward!(file.xShmLock(offset, n, flags))
}

unsafe extern "C" fn shm_barrier(file: *mut ffi::sqlite3_file) {
    forward!(file.xShmBarrier());
}

unsafe extern "C" fn shm_unmap(file: *mut ffi::sqlite3_file, delete: c_int) -> c_int {
    forward!(file.xShmUnmap(delete))
}
